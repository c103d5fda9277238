//! Reads and edits a pair's TOML and environment files, keeping their comments and layout.

use {
    std::{collections::BTreeMap, net::IpAddr},
    tandem_config::args::SECRET_FLAGS,
    tandem_env::exit::Failure,
    toml::{
        Table, Value,
        de::{DeTable, DeValue},
    },
};

pub type Settings = BTreeMap<String, String>;

/// Returns the variables of a file in the form of systemd's `EnvironmentFile`.
pub fn variables(text: &str) -> Settings {
    let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim).filter(|line| !line.starts_with(['#', ';']));
    let unquoted = |value: &str| value.trim().trim_matches(['"', '\'']).to_owned();
    lines
        .filter_map(|line| line.split_once('='))
        .map(|(name, value)| (name.trim().to_owned(), unquoted(value)))
        .collect()
}

/// Parses a `validator.toml` into one flat map of the settings of all sections. Returns `None` for invalid TOML.
pub fn keys(text: &str) -> Option<BTreeMap<String, Value>> {
    let table: Table = text.trim_start_matches('\u{feff}').parse().ok()?;
    let flat = table.into_iter().flat_map(|(name, value)| match value {
        Value::Table(section) => section.into_iter().collect(),
        single => vec![(name, single)],
    });
    Some(flat.collect())
}

/// Returns each setting that differs between two versions of a file, with an "old -> new" text that hides secrets.
pub fn differences(path: &str, before: &str, after: &str) -> Vec<(String, String)> {
    let read = |text| match path.ends_with(".toml") {
        true => keys(text).unwrap_or_default().into_iter().map(|(name, value)| (name, value.to_string())).collect(),
        false => variables(text),
    };
    let (before, after): (Settings, Settings) = (read(before), read(after));
    let names = before.keys().chain(after.keys().filter(|name| !before.contains_key(*name)));
    let describe = |name: &String| {
        let is_public = name.starts_with("ETCD_") || path.ends_with(".toml") && !SECRET_FLAGS.contains(&name.as_str());
        let [old, new] = [&before, &after].map(|side| match side.get(name) {
            Some(value) if is_public => value.clone(),
            Some(_) => "(hidden)".to_owned(),
            None => "(not set)".to_owned(),
        });
        (name.clone(), format!("{name}: {old} -> {new}"))
    };
    names.filter(|name| before.get(*name) != after.get(*name)).map(describe).collect()
}

/// Sets one variable in the text of an environment file, replacing the variable's existing line if there is one.
pub fn set_variable(text: &str, name: &str, value: &str) -> String {
    let (line, is_it) = (format!("{name}={value}"), |line: &str| variables(line).contains_key(name));
    let kept = text.lines().map(|old| if is_it(old) { &line } else { old });
    let added = (!text.lines().any(is_it)).then_some(line.as_str());
    kept.chain(added).map(|line| format!("{line}\n")).collect()
}

/// Sets one key of a `validator.toml`, in whichever section it stands. Returns `None` if the text is not TOML.
pub fn set_key(text: &str, name: &str, value: &Value) -> Option<String> {
    let text = text.trim_start_matches('\u{feff}');
    let table = DeTable::parse(text).ok()?;
    let mut entries = table.get_ref().iter().flat_map(|(key, value)| match value.get_ref() {
        DeValue::Table(section) => section.iter().collect(),
        _single => vec![(key, value)],
    });
    Some(match entries.find(|(key, _)| key.get_ref() == name) {
        Some((_, old)) => format!("{}{value}{}", &text[..old.span().start], &text[old.span().end..]),
        None => {
            let comments = text.split_inclusive('\n').take_while(|line| line.starts_with('#') && line.ends_with('\n'));
            let (head, rest) = text.split_at(comments.map(str::len).sum());
            format!("{head}{name} = {value}\n{rest}")
        }
    })
}

/// Replaces a host in the values of a file's settings, wherever it is not a part of a longer name or of a path.
pub fn replace_host(text: &str, old: &str, new: &str) -> String {
    let is_part = |sign: char| sign.is_ascii_alphanumeric() || ".-_".contains(sign);
    let in_brackets = |host: &str| if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
    let (mut result, mut rest) = (String::new(), text);
    loop {
        let (in_url, line) = (result.ends_with("//"), result.rsplit('\n').next().unwrap_or_default());
        // A machine may be called like its role, which also names its etcd member.
        let is_value = !line.starts_with("ETCD_") && !result.ends_with(|sign| is_part(sign) || sign == '/');
        let (from, to) = if in_url { (in_brackets(old), in_brackets(new)) } else { (old.to_owned(), new.to_owned()) };
        match rest.strip_prefix(&from).filter(|after| (in_url || is_value) && !after.starts_with(is_part)) {
            Some(after) if !old.is_empty() => (result, rest) = (result + &to, after),
            Some(_) | None => {
                let Some(sign) = rest.chars().next() else { return result };
                result.push(sign);
                rest = &rest[sign.len_utf8()..];
            }
        }
    }
}

/// Returns the host and the port of the first URL in a list such as `https://10.0.0.1:2380`.
pub fn host_and_port(urls: &str) -> Option<(&str, u16)> {
    let (host, port) = urls.split(',').next()?.split_once("://")?.1.trim_end_matches('/').rsplit_once(':')?;
    Some((host.trim_matches(['[', ']']), port.parse().ok()?))
}

/// Returns whether `host` is a valid host name or IP address, and so needs no escaping in scripts or config files.
pub fn is_host(host: &str) -> bool {
    let is_label = |label: &str| {
        !label.is_empty() && !label.starts_with('-') && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
    };
    let name = host.strip_suffix('.').unwrap_or(host);
    // A name never ends in a number, so 10.0.0.256 is a mistyped address.
    let ends_in_number = name.rsplit('.').next().is_some_and(|last| last.chars().all(|c| c.is_ascii_digit()));
    host.parse::<IpAddr>().is_ok() || name.split('.').all(is_label) && !ends_in_number
}

/// Returns whether `name` is a valid user name. A leading dash is refused, because ssh would read it as an option.
pub fn is_user(name: &str) -> bool {
    !name.is_empty() && !name.starts_with('-') && name.chars().all(|c| c.is_ascii_alphanumeric() || "._-@".contains(c))
}

/// Parses a flag's `[USER@]HOST` into an ssh destination and its host. The default user is that of `like`.
pub fn place<'a>(flag: &str, given: &'a str, like: &str) -> Result<(String, &'a str), Failure> {
    let (user, host) = given.rsplit_once('@').map_or((None, given), |(user, host)| (Some(user), host));
    if !is_host(host) || user.is_some_and(|user| !is_user(user)) {
        return Err(Failure::usage(format!("{flag} {given:?} names no machine"))
            .remedy("write it as 10.0.0.4 or ubuntu@b.example"));
    }
    let user = user.or(like.rsplit_once('@').map(|(user, _)| user));
    Ok((user.map_or_else(|| host.to_owned(), |user| format!("{user}@{host}")), host))
}

/// Quotes a word for a POSIX shell, unless it needs no quotes.
pub fn quote(word: &str) -> String {
    if !word.is_empty() && word.chars().all(|sign| sign.is_ascii_alphanumeric() || "/._-+:@,".contains(sign)) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use {super::*, proptest::prelude::*};

    #[test]
    fn a_host_is_replaced_only_where_it_is_one() {
        for (text, old, new, expected) in [
            (
                "e = \"https://10.0.0.1:2379,https://10.0.0.11:2379\"",
                "10.0.0.1",
                "::5",
                "e = \"https://[::5]:2379,https://10.0.0.11:2379\"",
            ),
            ("gossip-host = \"a\"\nlog = \"/var/a\"", "a", "b", "gossip-host = \"b\"\nlog = \"/var/a\""),
            (
                "ETCD_NAME=third\nETCD_X=third=https://third:2380",
                "third",
                "c",
                "ETCD_NAME=third\nETCD_X=third=https://c:2380",
            ),
        ] {
            assert_eq!(replace_host(text, old, new), expected);
        }
    }

    #[test]
    fn a_key_is_set_in_place_and_comments_stay() {
        let text = "\u{feff}# mine\r\n[keys]\r\nvoters = [\r\n  \"a\", # old\r\n] # kept\r\nport = 1\r\n";
        let set = |name| set_key(text, name, &vec!["b"].into()).unwrap();
        assert_eq!(set("voters"), "# mine\r\n[keys]\r\nvoters = [\"b\"] # kept\r\nport = 1\r\n");
        assert!(set("new").starts_with("# mine\r\nnew = [\"b\"]\n[keys]"));
        assert_eq!(set_variable("# A=1\nA = 2\nAB=3", "A", "4"), "# A=1\nA=4\nAB=3\n");
    }

    #[test]
    fn differences_name_keys_and_hide_tokens() {
        let found =
            differences("a.toml", "a = 1\nslack-webhook = \"s3\"", "[x]\nb = true\nslack-webhook = \"s4\"\na = 1");
        let lines: Vec<&str> = found.iter().map(|(_, line)| line.as_str()).collect();
        assert_eq!(lines, ["slack-webhook: (hidden) -> (hidden)", "b: (not set) -> true"]);
    }

    proptest! {
        #[test]
        fn a_quoted_word_stays_one_word(word in "[^\\x00]{0,20}") {
            prop_assert_eq!(shlex::split(&quote(&word)), Some(vec![word]));
        }
    }
}
