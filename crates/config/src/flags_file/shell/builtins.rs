//! Evaluates assignments, and the bash builtins that change a script's variables or its control flow.

use {
    super::{ARGUMENTS, Outcome, STEP, Shell, Value, state::EXPORT_ALL},
    crate::flags_file::word::{Field, UnknownValue, Word, is_variable_name, shortened, text_of},
    brush_parser::ast::{
        Assignment, AssignmentName, AssignmentValue, CommandPrefixOrSuffixItem as Item, SimpleCommand,
    },
    std::mem,
    tandem_env::exit::Failure,
};

const DECLARATIONS: [&str; 5] = ["export", "declare", "typeset", "local", "readonly"];

impl Shell {
    pub(super) fn simple_command(&mut self, command: &SimpleCommand) -> Outcome {
        let prefix = command.prefix.iter().flat_map(|prefix| &prefix.0);
        let assignments = prefix.filter_map(|item| match item {
            Item::AssignmentWord(assignment, _) => Some(assignment),
            Item::IoRedirect(_) | Item::Word(_) | Item::ProcessSubstitution(..) => None,
        });
        let suffix = command.suffix.as_ref().map_or(&[][..], |suffix| &suffix.0);
        let mut fields = Vec::new();
        if let Some(name) = &command.word_or_name {
            self.place = self.script.line_of(name);
            if DECLARATIONS.contains(&name.value.as_str()) {
                return self.declare(&name.value, suffix);
            }
            fields = self.fields(&name.value, &self.place.clone());
            fields.extend(suffix.iter().flat_map(|item| self.item_fields(item)));
        }
        if fields.is_empty() {
            let mut status = Some(true);
            for assignment in assignments {
                let value = self.assigned_value(assignment);
                status = status.filter(|_| !matches!(value, Value::Unknown(_)));
                self.state.set(name_of(assignment), value, &self.place);
            }
            return Ok(status);
        }

        // Assignments before a command hold for that command only, and its own words do not see them.
        let place = self.place.clone();
        let mut outer = Vec::new();
        for assignment in assignments {
            let (name, value) = (name_of(assignment), self.assigned_value(assignment));
            outer.push((name.to_owned(), self.state.variables.get(name).cloned()));
            self.state.export(name, value, &self.place);
        }
        self.place = place;
        let status = match self.functions.get(text_of(&fields[0])).cloned() {
            Some(function) => self.call(&function, &fields[1..])?,
            None => self.builtin(&fields)?,
        };
        outer.into_iter().rev().for_each(|(name, variable)| self.state.restore(name, variable));
        Ok(status)
    }

    fn item_fields(&mut self, item: &Item) -> Vec<Field> {
        match item {
            Item::Word(word) | Item::AssignmentWord(_, word) => self.fields(&word.value, &self.script.line_of(word)),
            Item::IoRedirect(_) => Vec::new(),
            Item::ProcessSubstitution(_, command) => {
                vec![Err(self.script.first_line(&command.loc).unknown("they use the output of a command"))]
            }
        }
    }

    /// Returns the value of a shell assignment, and makes its line the one that error messages refer to.
    fn assigned_value(&mut self, assignment: &Assignment) -> Value {
        self.place = self.script.first_line(&assignment.loc);
        self.assigned_words(assignment).map_or_else(Value::Unknown, |words| Value::Words(words.into()))
    }

    fn assigned_words(&mut self, assignment: &Assignment) -> Result<Vec<Word>, UnknownValue> {
        let AssignmentName::VariableName(name) = &assignment.name else {
            return Err(self.place.unknown("assigning to one element of an array is not supported"));
        };
        let mut words = match (assignment.append, self.state.get(name, &self.place)) {
            (true, _) => self.elements(name).map_err(|unknown| UnknownValue { program: None, ..unknown })?,
            (false, Value::Words(words)) => Some(words),
            (false, Value::Unset | Value::Inherited | Value::Unknown(_)) => None,
        }
        .map_or_else(Vec::new, |words| words.to_vec());
        self.charge(words.len() * STEP / 4)?;
        match &assignment.value {
            // A plain assignment to an array replaces its first element only.
            AssignmentValue::Scalar(word) => {
                let before = words.first().filter(|_| assignment.append).map_or("", |first| &first.text);
                let text = format!("{before}{}", self.single_text(&word.value)?);
                self.charge(text.len())?;
                words.splice(..words.len().min(1), [Word::new(&text, &self.place)]);
            }
            AssignmentValue::Array(elements) => {
                words.retain(|_| assignment.append);
                for (index, (key, word)) in elements.iter().enumerate() {
                    let place = self.script.nth_word(&assignment.loc, index + 1);
                    if key.is_some() {
                        return Err(place.unknown("an array with keys is not supported"));
                    }
                    for field in self.fields(&word.value, &place) {
                        words.push(field.map_err(|unknown| UnknownValue { program: None, ..unknown })?);
                    }
                }
            }
        }
        Ok(words)
    }

    /// Evaluates `export`, `declare`, `local` and the like.
    fn declare(&mut self, command: &str, items: &[Item]) -> Outcome {
        // All values are expanded before the first one is assigned.
        let (mut options, mut variables) = (String::new(), Vec::new());
        for item in items {
            if let Item::AssignmentWord(assignment, _) = item {
                variables.push((name_of(assignment).to_owned(), Some(self.assigned_value(assignment))));
                continue;
            }
            for field in self.item_fields(item) {
                match (&field, text_of(&field).split_once('=')) {
                    (Err(unknown), _) => self.forget_all(unknown)?,
                    (Ok(word), _) if word.text.starts_with(['-', '+']) => options.push_str(&word.text),
                    (Ok(word), Some((name, text))) if is_variable_name(name) && !text.starts_with('(') => {
                        variables.push((name.to_owned(), Some(Value::text(text, &word.place))));
                    }
                    (Ok(word), Some(_)) => self.forget_all(&self.unsupported(&word.text))?,
                    (Ok(word), None) => variables.push((word.text.to_string(), None)),
                }
            }
        }
        if options.contains(['n', 'i', 'l', 'u', 'c', 'I', '+']) {
            return Err(self.place.refuse(format!("`{command} {}` is not supported", shortened(&options))));
        }
        if options.contains(['f', 'F', 'p']) {
            return Ok(None);
        }
        // Only a function's frame has hidden variables from its start: the caller's arguments.
        let is_local =
            !self.frame.hidden.is_empty() && !options.contains('g') && !["export", "readonly"].contains(&command);
        for (name, value) in variables.into_iter().filter(|(name, _)| is_variable_name(name)) {
            let is_new = is_local && self.frame.hidden.iter().all(|(hidden, _)| *hidden != name);
            if is_new {
                self.spend(self.frame.hidden.len())?;
                self.hide(&name);
            }
            let value = value.unwrap_or_else(|| if is_new { Value::Unset } else { self.state.get(&name, &self.place) });
            match command == "export" || options.contains('x') {
                true => self.state.export(&name, value, &self.place),
                false => self.state.set(&name, value, &self.place),
            }
        }
        Ok(Some(true))
    }

    fn builtin(&mut self, mut fields: &[Field]) -> Outcome {
        while fields.len() > 1 && ["builtin", "command"].contains(&text_of(&fields[0])) {
            fields = &fields[1..];
        }
        let (name, arguments) = (text_of(&fields[0]), &fields[1..]);
        match name {
            ":" | "true" | "echo" | "trap" | "umask" | "wait" | "hash" | "disown" | "-v" | "-V" => {
                return Ok([":", "true", "echo"].contains(&name).then_some(true));
            }
            "false" => return Ok(Some(false)),
            "test" => return Ok(self.test(arguments)),
            "[" => return Ok(self.test(&arguments[..arguments.len().saturating_sub(1)])),
            "exit" | "return" | "break" | "continue" => self.leave(name, arguments)?,
            "exec" if !arguments.is_empty() => {
                self.run_program(fields, &self.place.clone(), true)?;
                self.state.is_reached = false;
            }
            "exec" => {}
            "cd" | "pushd" | "popd" => self.change_folder(name, arguments),
            "set" => self.set_options(arguments),
            "shift" => return Ok(self.shift(arguments)),
            "source" | "." => return self.source(arguments),
            "eval" => return self.eval(arguments),
            "unset" | "read" | "mapfile" | "readarray" | "getopts" | "let" => return self.overwrite(name, arguments),
            "printf" if arguments.first().is_some_and(|first| text_of(first).starts_with("-v")) => {
                return self.overwrite(name, &arguments[..arguments.len().min(2)]);
            }
            "printf" => {}
            "shopt"
                if arguments
                    .iter()
                    .all(|option| !["expand_aliases", "nocasematch", "lastpipe"].contains(&text_of(option))) => {}
            name if name == "shopt" || DECLARATIONS.contains(&name) => {
                return Err(self.place.refuse(format!("this use of `{name}` is not supported")));
            }
            _program => return self.run_program(fields, &self.place.clone(), false),
        }
        Ok(Some(true))
    }

    fn leave(&mut self, command: &str, arguments: &[Field]) -> Result<(), Failure> {
        let path = self.fork()?;
        match command {
            "return" => self.frame.returned.push(path),
            "break" | "continue" if !arguments.is_empty() => {
                return Err(self.place.refuse(format!("`{command}` with a number is not supported")));
            }
            "break" => self.frame.broken.push(path),
            "continue" => self.frame.continued.push(path),
            _exit => {}
        }
        self.state.is_reached = false;
        Ok(())
    }

    fn change_folder(&mut self, command: &str, arguments: &[Field]) {
        let place = self.place.clone();
        let target = match arguments.iter().find(|field| !["-L", "-P", "--"].contains(&text_of(field))) {
            None if command == "cd" => self.fields("~", &place).pop(),
            target => target.filter(|target| command != "popd" && !text_of(target).starts_with(['-', '+'])).cloned(),
        };
        let unknown = || Err(place.unknown(format!("the folder that `{command}` returns to is not tracked")));
        self.state.change_folder(&target.unwrap_or_else(unknown), &place);
    }

    fn set_options(&mut self, mut arguments: &[Field]) {
        while let [option, rest @ ..] = arguments {
            let option = text_of(option);
            if option == "--" || !option.starts_with(['-', '+']) {
                let value = Value::from_fields(if option == "--" { rest } else { arguments });
                return self.state.set(ARGUMENTS, value, &self.place);
            }
            let long = rest.first().filter(|_| option.ends_with('o')).map(text_of);
            if option.contains('a') || long == Some("allexport") {
                let value = if option.starts_with('-') { Value::text("", &self.place) } else { Value::Unset };
                self.state.set(EXPORT_ALL, value, &self.place);
            }
            arguments = &rest[usize::from(long.is_some())..];
        }
    }

    fn shift(&mut self, arguments: &[Field]) -> Option<bool> {
        let count = arguments.first().map_or(Ok(1), |count| text_of(count).parse::<usize>());
        let value = match (self.elements(ARGUMENTS), count) {
            (Err(unknown), _) => Value::Unknown(unknown),
            (Ok(_), Err(_)) => Value::Unknown(self.place.unknown("the count of `shift` is not known")),
            (Ok(words), Ok(count)) => match words.as_deref().unwrap_or_default().get(count..) {
                Some(rest) => self.charge(rest.len()).map_or_else(Value::Unknown, |()| Value::Words(rest.into())),
                None => return Some(false),
            },
        };
        let status = matches!(value, Value::Words(_)).then_some(true);
        self.state.set(ARGUMENTS, value, &self.place);
        status
    }

    fn source(&mut self, arguments: &[Field]) -> Outcome {
        let Some((file, arguments)) = arguments.split_first() else { return Ok(Some(false)) };
        let place = self.place.clone();
        let (origin, text) = match self.open_file(file) {
            Ok(opened) => opened,
            Err(unknown) => {
                self.forget_all(&place.unknown(format!("the sourced file may set any variable, and {}", unknown.why)))?;
                return Ok(None);
            }
        };
        if !arguments.is_empty() {
            return Err(place.refuse("sourcing a file with arguments is not supported"));
        }
        let outer = mem::take(&mut self.frame.returned);
        let status = self.read_file(&origin, &text)?;
        let returned = mem::replace(&mut self.frame.returned, outer);
        let status = status.filter(|_| returned.is_empty());
        self.join(returned, &place);
        Ok(status)
    }

    fn eval(&mut self, arguments: &[Field]) -> Outcome {
        match arguments.iter().find_map(|field| field.as_ref().err()) {
            None => self.read_inline(&arguments.iter().map(text_of).collect::<Vec<_>>().join(" ")),
            Some(unknown) => {
                self.suspect.get_or_insert_with(|| unknown.clone().into());
                self.forget_all(unknown).map(|()| None)
            }
        }
    }

    /// Evaluates `unset`, and builtins such as `mapfile` that set variables to values that are known only at run time.
    fn overwrite(&mut self, command: &str, arguments: &[Field]) -> Outcome {
        let unknown = self.place.unknown(format!("they use a variable that `{command}` sets"));
        for field in arguments {
            let name = text_of(field).trim_start_matches("-v");
            match (command, field) {
                ("unset", Err(unknown)) => self.forget_all(unknown)?,
                ("unset", Ok(_)) if name == "-f" => return Err(self.place.refuse("`unset -f` is not supported")),
                ("unset", Ok(_)) if is_variable_name(name) => self.state.unset(name, &self.place),
                ("let", Ok(_)) => self.forget_assigned(name),
                (_, Err(_)) => self.forget_all(&unknown)?,
                (_, Ok(_)) => {
                    let name = name.split_once('[').map_or(name, |(array, _)| array);
                    if is_variable_name(name) {
                        self.state.set(name, Value::Unknown(unknown.clone()), &self.place);
                    }
                }
            }
        }
        if ["mapfile", "readarray"].contains(&command) {
            self.state.set("MAPFILE", Value::Unknown(unknown), &self.place);
        }
        Ok(None)
    }

    /// Makes all shell variables unknown after a line that may set any of them, and notes that line for the operator.
    pub fn forget_all(&mut self, cause: &UnknownValue) -> Result<(), Failure> {
        self.spend(self.state.size())?;
        self.state.forget_all(&UnknownValue { program: None, ..cause.clone() });
        let note = "the variables that this line sets are not known; look for RUST_LOG and SOLANA_METRICS_CONFIG there";
        self.start.note(&cause.place, note.to_owned());
        Ok(())
    }
}

fn name_of(assignment: &Assignment) -> &str {
    match &assignment.name {
        AssignmentName::VariableName(name) | AssignmentName::ArrayElementName(name, _) => name,
    }
}
