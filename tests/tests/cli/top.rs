//! Tests `bascule top` in a pseudo-terminal.

use std::process::Command;

use bascule_tests::Outcome;
use bascule_tests::binaries::Program;
use bascule_tests::daemon::{Daemon, Options};

use crate::operator::shell::run;

/// Ends `top` in each way. Python opens the terminal, which Rust cannot do without `unsafe`.
const SCRIPT: &str = r#"
import fcntl, os, pty, signal, struct, subprocess, sys, termios

signal.alarm(300)
for ending in ["q", "\x03", "terminate", "count", "background"]:
    keys, terminal = pty.openpty()
    fcntl.ioctl(terminal, termios.TIOCSWINSZ, struct.pack("4H", 24, 80, 0, 0))
    before = termios.tcgetattr(terminal)
    words = [sys.argv[1], "top", "--interval", "1"] + ["--count", "2"] * (ending in ["count", "background"])
    if ending == "background":
        words = ["sh", "-mc", '"$@" & wait $!', "sh", *words]
    def control():
        fcntl.ioctl(0, termios.TIOCSCTTY, 0)
        signal.signal(signal.SIGINT, signal.SIG_DFL)
    top = subprocess.Popen(words, stdin=terminal, stdout=terminal, start_new_session=True, preexec_fn=control)
    try:
        screen = b""
        while b"\ndefault" not in screen:
            screen += os.read(keys, 4096)
        lines = screen.decode().split("\x1b[J")[1].splitlines()
        assert max(map(len, lines)) <= 80 and ("q quits" in lines[0]) == (ending != "background"), (ending, lines)
        if ending == "terminate":
            top.terminate()
        elif len(ending) == 1:
            os.write(keys, b"x" + ending.encode())
        assert top.wait() == 0, (ending, top.returncode)
        assert termios.tcgetattr(terminal) == before, ending
    finally:
        top.kill()
"#;

#[test]
fn top_fits_the_terminal_and_restores_it_however_it_ends() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let mut python = Command::new("python3");
    python.args(["-c", SCRIPT]).arg(Program::Command.find()?).env("BASCULE_CONTEXT", daemon.context_path());
    run(&mut python, 0).map(drop)
}
