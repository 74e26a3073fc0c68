//! Reads single keys from the terminal, and restores the terminal's settings afterwards.

use std::future::pending;
use std::io::{self, IsTerminal};
use std::os::fd::{AsFd, AsRawFd};

use termios::{ECHO, ICANON, TCSANOW, Termios, VMIN, VTIME, tcsetattr};
use tokio::io::AsyncReadExt;

/// While it exists, keys arrive without Enter and are not shown. Ctrl-C still sends its signal.
pub struct Keyboard {
    before: Termios,
}

impl Keyboard {
    /// Returns `None` if stdin is not a terminal that this process may use.
    pub fn open() -> Option<Self> {
        let stdin = Some(io::stdin()).filter(|stdin| stdin.is_terminal() && is_in_foreground())?;
        let keyboard = Self { before: Termios::from_fd(stdin.as_raw_fd()).ok()? };
        keyboard.take();
        Some(keyboard)
    }

    /// Changes the settings. This must be repeated, because a shell resets them at Ctrl-Z.
    pub fn take(&self) {
        let mut settings = self.before;
        settings.c_lflag &= !(ICANON | ECHO);
        (settings.c_cc[VMIN], settings.c_cc[VTIME]) = (1, 0);
        set(&settings);
    }

    /// Waits for `q`.
    pub async fn quit(&self) {
        if let Ok(stdin) = io::stdin().as_fd().try_clone_to_owned() {
            let mut keys = tokio::fs::File::from_std(stdin.into());
            while let Ok(key) = keys.read_u8().await {
                if key.eq_ignore_ascii_case(&b'q') {
                    return;
                }
            }
        }
        pending().await
    }
}

impl Drop for Keyboard {
    fn drop(&mut self) {
        set(&self.before);
    }
}

fn set(settings: &Termios) {
    if is_in_foreground() {
        // If this fails, the terminal is gone, or `q` needs Enter.
        let _ = tcsetattr(io::stdin().as_raw_fd(), TCSANOW, settings);
    }
}

/// A background process, such as one that `timeout` starts, is stopped when it reads or changes the terminal.
fn is_in_foreground() -> bool {
    let status = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    // After the program's name come its state, parent, process group, session, terminal, and the terminal's group.
    let fields: Vec<&str> = status.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
    fields.get(2) == fields.get(5) || fields.get(5) == Some(&"-1")
}
