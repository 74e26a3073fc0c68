//! Tests of which context is found, and of what errors show.

use std::fs;

use super::*;

const SECRET: &str = "c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0";
const FILES: &str = "ca = 'ca.pem'\ncertificate = '~/me.pem'\nkey = '/keys/me.key'\n";

fn context(host: &str) -> String {
    format!("endpoint = 'https://{host}'\n{FILES}")
}

fn lookup(home: &Path, selected: &str) -> Lookup {
    Lookup::new(&|name| match name {
        "HOME" => Some(home.as_os_str().to_owned()),
        CONTEXT_VARIABLE => Some(OsString::from(selected)),
        _ => None,
    })
}

/// Checks that the endpoints or the error contain `expected`.
fn check(found: Result<Settings, ContextError>, expected: &str) {
    let shown = found.map_or_else(|error| error.to_string(), |settings| settings.endpoints.join(" "));
    assert!(shown.contains(expected) && !shown.contains(&SECRET[..16]), "expected {expected}, but got: {shown}");
}

#[test]
fn contexts_are_tried_in_the_order_of_the_cli() {
    let home = tempfile::tempdir().unwrap();
    let folder = home.path().join(".config/bascule");
    check(lookup(home.path(), "").settings(None), "no context was found");
    fs::create_dir_all(&folder).unwrap();
    fs::write(folder.join("context.toml"), context("default")).unwrap();
    fs::write(folder.join("own.toml"), context("own")).unwrap();
    let pasted = format!("{SECRET}\n{SECRET}");
    let entries = format!("[context.a]\n{}[context.b]\nfile = 'own.toml'\n", context("inline"));
    let rows = [
        ("", "", None, "https://default"),
        ("current = 'a'", "", None, "https://inline"),
        ("current = 'a'", "b", None, "https://own"),
        ("current = 'b'", "b", Some("a"), "https://inline"),
        ("not TOML", "~/.config/bascule/own.toml", None, "https://own"),
        ("not TOML", "", None, "contexts.toml` is not valid TOML at line 1"),
        ("curent = 'a'", "", None, "may only have"),
        ("current = 'gone'", "", None, "no saved context `gone`"),
        ("current = 'a'", "gone", None, "no saved context `gone`"),
        ("[context.c]\nfile = 'own.toml'\nrole = 'r'", "c", None, "has `role`"),
        ("current = 'a'", "", Some(""), "the argument must be"),
        ("", pasted.as_str(), None, "BASCULE_CONTEXT must be"),
    ];
    for (start, selected, given, expected) in rows {
        fs::write(folder.join("contexts.toml"), format!("{start}\n{entries}")).unwrap();
        check(lookup(home.path(), selected).settings(given.map(Path::new)), expected);
    }
}

#[test]
fn only_an_absolute_configuration_folder_replaces_the_home() {
    for (configuration, expected) in [("/c", "/c/bascule"), ("c", "/h/.config/bascule"), ("", "/h/.config/bascule")] {
        let lookup = Lookup::new(&|name| Some(OsString::from(if name == "HOME" { "/h" } else { configuration })));
        assert_eq!(lookup.folder, Some(PathBuf::from(expected)));
    }
}

#[test]
fn paths_start_at_the_context_file_or_the_home() {
    let table: Table = context("a").parse().unwrap();
    let settings = lookup(Path::new("/h"), "").parse(String::new(), Path::new("/c/context.toml"), &table).unwrap();
    let CredentialFiles { ca, cert, key } = settings.files;
    assert_eq!([ca, cert, key], ["/c/ca.pem", "/h/me.pem", "/keys/me.key"].map(PathBuf::from));
}

#[test]
fn a_context_file_is_checked_and_never_quoted() {
    let home = tempfile::tempdir().unwrap();
    let (file, good) = (home.path().join("context.toml"), context("a"));
    let rows = [
        (format!("{BOM}{}", good.replace('\n', "\r\n")), "https://a"),
        (context("a, https://b"), "https://a https://b"),
        (format!("endpoints = ['https://a', 'https://b']\n{FILES}"), "https://a https://b"),
        (format!("{good}role = ''"), "https://a"),
        (format!("{good}role = 'deploy'"), "has `role`"),
        (format!("{good}endpoints = []"), "has both"),
        (format!("{good}certficate = 'a'"), "unknown key `certficate`"),
        (format!("{good}{SECRET} = 1"), "unknown key"),
        (format!("{good}{SECRET}"), "not valid TOML at line 5"),
        (format!("{good}{}", "#".repeat(CONTEXT_FILE_MAX_BYTES)), "is larger than 65536 bytes"),
        (format!("endpoint = []\n{FILES}"), "needs `endpoint`"),
        (good.replace("https", "http"), "needs `endpoint`"),
        (context(&format!("me:{SECRET}@a")), "needs `endpoint`"),
        (good.replace("'ca.pem'", "7"), "needs `ca`"),
        (good.replace("/keys/me.key", SECRET), "needs `key`"),
    ];
    for (text, expected) in rows {
        fs::write(&file, text).unwrap();
        check(lookup(home.path(), "").settings(Some(&file)), expected);
    }
}
