//! Loads a systemd unit with its drop-ins, and resolves specifiers such as `%i` (systemd.unit(5)).

use {
    super::syntax::{Directive, directives},
    crate::flags_file::{
        machine::is_same_file,
        start::{ReadFile, Start},
        word::{Field, HOME, Location, Word, with_unix_lines},
    },
    std::{
        collections::BTreeMap,
        env, fs,
        io::ErrorKind,
        path::{self, Path, PathBuf},
    },
    tandem_env::exit::Failure,
};

/// The folders in which systemd looks for system units. An earlier one overrides a later one.
const SYSTEM_FOLDERS: [&str; 6] = [
    "/etc/systemd/system.control",
    "/etc/systemd/system",
    "/run/systemd/system",
    "/usr/local/lib/systemd/system",
    "/lib/systemd/system",
    "/usr/lib/systemd/system",
];
const BYTES_MAX: usize = 256 << 10;

pub struct Unit {
    directives: Vec<Directive>,
    /// The name of the systemd unit's file without `.service`.
    name: String,
    /// Whether this is a systemd user unit, or `None` if its file does not show that.
    is_of_user: Option<bool>,
    /// The home folder of the owning user, if this is a systemd user unit.
    pub user_home: PathBuf,
}

impl Unit {
    /// Reads the directives of a unit and of its drop-ins, in the order in which systemd applies them.
    pub fn load(origin: &Location, text: &str, open: ReadFile, start: &mut Start) -> Result<Self, Failure> {
        let file = origin.file.as_deref().and_then(|file| path::absolute(file).ok()).unwrap_or_default();
        let file_name = file.file_name().unwrap_or_default().to_string_lossy();
        let name = file_name.strip_suffix(".service");
        let too_large = |place: &Location| place.refuse(format!("the unit has more than {BYTES_MAX} bytes"));
        let mut bytes_left = BYTES_MAX.checked_sub(text.len()).ok_or_else(|| too_large(origin))?;
        let mut all = directives(origin, text, &mut start.lost_lines);
        for drop_in in name.map_or(Ok(Vec::new()), |name| drop_ins(&file, name, origin))? {
            let place = Location::new(&drop_in, 1);
            let text = open(&drop_in).map_err(|error| place.refuse(format!("the drop-in cannot be read: {error}")))?;
            bytes_left = bytes_left.checked_sub(text.len()).ok_or_else(|| too_large(&place))?;
            all.extend(directives(&place, &with_unix_lines(&text), &mut start.lost_lines));
        }
        let user_home =
            file.to_str().and_then(|file| Some(PathBuf::from(file.split_once("/.config/systemd/user/")?.0)));
        let is_of_user = match file.parent().is_some_and(|folder| folder.ends_with("systemd/user")) {
            true => Some(true),
            false => (text.contains("multi-user.target") || all.iter().any(|line| line.key == "User")).then_some(false),
        };
        let user_home = user_home.or_else(|| env::var_os("HOME").map(PathBuf::from)).unwrap_or_default();
        Ok(Self { directives: all, name: name.unwrap_or_default().to_owned(), is_of_user, user_home })
    }

    /// Returns the systemd directives with this key. An empty value discards all earlier ones.
    pub fn list(&self, key: &str) -> Vec<&Directive> {
        let with_key = self.directives.iter().rev().filter(|directive| directive.key == key);
        let mut list: Vec<_> = with_key.take_while(|directive| !directive.value.is_empty()).collect();
        list.reverse();
        list
    }

    /// Returns the last systemd directive with this key, which is the one in force.
    pub fn last(&self, key: &str) -> Option<&Directive> {
        self.list(key).pop()
    }

    /// Replaces systemd's specifiers, such as `%i`, in `text`.
    pub fn resolve(&self, text: &str, place: &Location) -> Field {
        let (mut resolved, mut letters) = (String::new(), text.chars());
        while let Some(letter) = letters.next() {
            match (letter == '%').then(|| letters.next()).flatten() {
                None | Some('%') => resolved.push(letter),
                Some(other) if !other.is_ascii_alphanumeric() => resolved.extend(['%', other]),
                Some(specifier) => resolved.push_str(&self.specifier(specifier).ok_or_else(|| {
                    place.unknown(format!("the value of the specifier %{specifier} does not follow from this file"))
                })?),
            }
        }
        Ok(Word::new(&resolved, place))
    }

    fn specifier(&self, letter: char) -> Option<String> {
        let (prefix, instance) = self.name.split_once('@').unwrap_or((&self.name, ""));
        let is_named = !self.name.is_empty() && !self.name.ends_with('@');
        let value = match (letter, self.is_of_user) {
            ('n', _) if is_named => &format!("{}.service", self.name),
            ('N', _) if is_named => self.name.as_str(),
            ('p', _) if !prefix.is_empty() => prefix,
            ('i', _) if is_named => instance,
            ('I', _) if is_named && !instance.contains('\\') => &instance.replace('-', "/"),
            ('h', Some(true)) => HOME,
            // These describe the service manager, whatever `User=` says.
            ('h', Some(false)) => "/root",
            ('u' | 'g', Some(false)) => "root",
            ('U' | 'G', Some(false)) => "0",
            ('t', Some(false)) => "/run",
            ('S', Some(false)) => "/var/lib",
            ('C', Some(false)) => "/var/cache",
            ('L', Some(false)) => "/var/log",
            ('E', Some(false)) => "/etc",
            _other => return None,
        };
        Some(value.to_owned())
    }
}

/// Returns the home folder of a user of this machine.
pub fn home_of(user: &str) -> Option<String> {
    let users = fs::read_to_string("/etc/passwd").ok()?;
    let mut records = users.lines().map(|line| line.split(':').collect::<Vec<_>>());
    let record = records.find(|record| record[0] == user || record.get(2) == Some(&user))?;
    record.get(5).map(|home| (*home).to_owned())
}

/// Lists a systemd unit's drop-ins in order. For a unit that is not installed, only its own folder is searched.
fn drop_ins(file: &Path, name: &str, origin: &Location) -> Result<Vec<PathBuf>, Failure> {
    let system = SYSTEM_FOLDERS.map(Path::new);
    let installed: Vec<PathBuf> =
        system.iter().map(|folder| folder.join(format!("{name}.service"))).filter(|unit| unit.exists()).collect();
    let folders = match installed.iter().any(|unit| is_same_file(unit, file)) {
        true if !is_same_file(&installed[0], file) => {
            return Err(origin.refuse(format!("systemd uses {} in place of this file", installed[0].display())));
        }
        true => system.to_vec(),
        false => file.parent().into_iter().collect(),
    };
    // From the most specific name to the least: `a-b@c`, `a-b@`, `a-`, and every service.
    let cuts = name.rmatch_indices(['@', '-']).map(|(at, _)| &name[..=at]);
    let names = [name].into_iter().chain(cuts).map(|name| format!("{name}.service.d"));
    let names: Vec<String> = names.chain(["service.d".to_owned()]).collect();
    let mut by_name = BTreeMap::new();
    for folder in folders.iter().flat_map(|folder| names.iter().map(|name| folder.join(name))) {
        let entries = match fs::read_dir(&folder) {
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                return Err(origin.refuse(format!("the drop-ins in {} cannot be read: {error}", folder.display())));
            }
            entries => entries.into_iter().flatten().flatten(),
        };
        for entry in entries.filter(|entry| entry.path().extension().is_some_and(|extension| extension == "conf")) {
            by_name.entry(entry.file_name()).or_insert_with(|| entry.path());
        }
    }
    // A link to /dev/null masks a drop-in of the same name.
    let is_used = |path: &PathBuf| !is_same_file(path, Path::new("/dev/null"));
    Ok(by_name
        .into_iter()
        .filter(|(name, _)| !name.as_encoded_bytes().starts_with(b"."))
        .map(|(_, path)| path)
        .filter(is_used)
        .collect())
}
