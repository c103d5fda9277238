//! Recognizes wrappers such as `sudo` and `taskset`, which start another program with its arguments unchanged.

use crate::flags_file::word::{Field, text_of};

/// Programs like `sudo` that run a command: the name, the options with a value, and the operands before the command.
const WRAPPERS: [(&str, &str, usize); 24] = [
    ("authbind", "--depth", 0),
    ("chpst", "-u -U -o -n -m", 0),
    ("chrt", "-T -P -D --sched-runtime --sched-period --sched-deadline", 1),
    ("doas", "-u", 0),
    ("dumb-init", "-r --rewrite", 0),
    ("env", "-u -C --unset --chdir", 0),
    ("exec", "-a", 0),
    ("flock", "-w -E --wait --timeout --conflict-exit-code", 1),
    ("gosu", "", 1),
    ("ionice", "-c -n --class --classdata", 0),
    ("nice", "-n --adjustment", 0),
    ("nohup", "", 0),
    ("numactl", "-i -m -N -C -p -P --interleave --membind --cpunodebind --physcpubind --preferred --preferred-many", 0),
    ("prlimit", "", 0),
    ("runuser", "-u -g -G --user --group --supp-group", 0),
    ("screen", "-S -c -h -t -Logfile", 0),
    ("setpriv", "--reuid --regid --groups --inh-caps --ambient-caps --bounding-set", 0),
    ("setsid", "", 0),
    ("stdbuf", "-i -o -e --input --output --error", 0),
    ("sudo", "-u -g -p -C -D -T --user --group --prompt --close-from --chdir --command-timeout", 0),
    ("systemd-cat", "-t -p --identifier --priority", 0),
    ("taskset", "", 1),
    ("time", "-f -o --format --output", 0),
    ("timeout", "-k -s --kill-after --signal", 1),
];

/// The command that a wrapper such as `sudo` or `taskset` starts, and the changes that the wrapper makes to it.
#[derive(Default)]
pub struct WrappedCommand<'a> {
    pub command: &'a [Field],
    /// The `NAME=VALUE` words of `env` and `sudo`.
    pub variables: Vec<&'a Field>,
    pub folder: Option<Field>,
    pub changes_user: bool,
    /// Whether the wrapper, such as `sudo`, may withhold exported variables from the command that it starts.
    pub drops_variables: bool,
    /// True if the command starts in the home folder of another user.
    pub is_login: bool,
}

/// Returns the command that a wrapper such as `sudo` starts, or `None` unless `program` is a wrapper with a command.
pub fn unwrap_command<'a>(program: &str, mut words: &'a [Field]) -> Option<WrappedCommand<'a>> {
    let (_, with_value, mut operands) = *WRAPPERS.iter().find(|(name, ..)| *name == program)?;
    let changes_user = ["chpst", "doas", "gosu", "runuser", "setpriv", "sudo"].contains(&program);
    let mut wrapped = WrappedCommand { changes_user, drops_variables: changes_user, ..WrappedCommand::default() };
    loop {
        let (field, rest) = words.split_first()?;
        let text = text_of(field);
        if text.starts_with('-') {
            // In a group of short options such as `-Eu`, the last one may take a value.
            let last = text.chars().last().filter(|_| !text.starts_with("--")).map(|letter| format!("-{letter}"));
            let takes_value = |option: &str| with_value.split(' ').any(|known| known == option);
            let has_own_value = text.get(..2).is_some_and(takes_value) && text.len() > 2;
            let is_followed = takes_value(text) || (!has_own_value && last.is_some_and(|last| takes_value(&last)));
            let value = if is_followed { Some(rest.first()?) } else { None };
            match (program, text) {
                ("env", "-C" | "--chdir") | ("sudo", "-D" | "--chdir") => wrapped.folder = value.cloned(),
                // These options change the folder or the words in a way that is not followed.
                ("env", _) if ["-C", "--chdir", "-S", "--split"].iter().any(|option| text.starts_with(option)) => {
                    return None;
                }
                ("sudo", _) if text.starts_with("-D") || text.starts_with("--chdir") => return None,
                ("env", _) | ("exec", "-c") => wrapped.drops_variables = true,
                ("sudo", _) => wrapped.is_login |= text == "--login" || (!text.starts_with("--") && text.contains('i')),
                _other => {}
            }
            words = &rest[usize::from(is_followed)..];
        } else if ["env", "sudo"].contains(&program) && text.contains('=') {
            wrapped.variables.push(field);
            words = rest;
        } else if operands > 0 {
            operands -= 1;
            words = rest;
        } else {
            return Some(WrappedCommand { command: words, ..wrapped });
        }
    }
}
