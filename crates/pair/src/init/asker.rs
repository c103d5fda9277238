//! Asks the questions of `pair init` at a terminal, and asks again after a wrong answer.

use {
    std::io::{self, BufRead, IsTerminal, Read, Write},
    tandem_env::exit::Failure,
};

/// The prompter that reads the operator's answers for `pair init`.
pub struct Asker {
    /// The source of the operator's answers. It is `None` without a terminal, and after the end of input.
    input: Option<Box<dyn BufRead>>,
    has_waiting_input: fn() -> bool,
    unused: Option<String>,
    has_asked: bool,
}

impl Asker {
    /// Reads answers from standard input if that is a terminal.
    pub fn at_terminal() -> Self {
        let input = io::stdin().is_terminal().then(|| Box::new(io::stdin().lock()) as Box<dyn BufRead>);
        let has_waiting_input = || rustix::io::ioctl_fionread(io::stdin()).is_ok_and(|bytes| bytes > 0);
        Self { input, has_waiting_input, unused: None, has_asked: false }
    }

    /// Creates a prompter that reads its answers from `lines`, as if they were piped into a terminal.
    pub fn piped(lines: &str) -> Self {
        let input: Box<dyn BufRead> = Box::new(io::Cursor::new(lines.to_owned()));
        Self { input: Some(input), has_waiting_input: || true, unused: None, has_asked: false }
    }

    /// Returns the value of `flag` if it was given, and otherwise asks for it.
    pub fn required<T>(
        &mut self,
        flag: &str,
        given: Option<&str>,
        question: &str,
        parse: impl Fn(&str) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let of_flag = |failure: Failure| Failure { what: format!("{flag}: {}", failure.what), ..failure };
        if let Some(given) = given {
            return parse(given).map_err(of_flag);
        }
        let mut last = Failure::usage(format!("{flag} is missing: {}", question.to_lowercase()))
            .remedy("give that flag, or run the command at a terminal to be asked");
        for _ in 0..ATTEMPTS_MAX {
            let Some(answer) = self.ask(question) else { break };
            if answer.is_empty() {
                continue;
            }
            match parse(&answer) {
                Ok(value) => return Ok(value),
                Err(failure) => {
                    println!("  {failure}");
                    last = of_flag(failure);
                }
            }
        }
        Err(last)
    }

    /// Prompts for a replacement of an unusable flag value of the old validator. Fails with `why` without an answer.
    pub fn ask_again<T>(
        &mut self,
        why: Failure,
        question: &str,
        parse: impl Fn(&str) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        if self.input.is_some() {
            println!("  {}", why.what);
        }
        self.required("", None, question, parse).map_err(|_| why)
    }

    /// Asks a question that has a default, and returns `None` for the default. It does not ask if all required values
    /// were given as flags, so that the command can run unattended at a terminal.
    pub fn optional<T>(&mut self, question: &str, parse: impl Fn(&str) -> Result<T, Failure>) -> Option<T> {
        if !self.has_asked {
            return None;
        }
        for _ in 0..ATTEMPTS_MAX {
            match parse(&self.ask(question).filter(|answer| !answer.is_empty())?) {
                Ok(value) => return Some(value),
                Err(failure) => println!("  {failure}"),
            }
        }
        None
    }

    /// Asks a question that has a default. A piped answer is read even if all required values were given as flags.
    pub fn optional_or_piped<T>(&mut self, question: &str, parse: impl Fn(&str) -> Result<T, Failure>) -> Option<T> {
        self.has_asked |= self.input.is_some() && (self.unused.is_some() || (self.has_waiting_input)());
        self.optional(question, parse)
    }

    /// Consumes the next piped answer if `parse` accepts it, without prompting. Earlier releases also asked for values
    /// that the old validator's flags now supply, so scripts written for them still pipe in those answers.
    pub fn piped_ahead<T>(&mut self, parse: impl Fn(&str) -> Result<T, Failure>) -> Option<T> {
        if self.unused.is_none() && self.input.is_some() && (self.has_waiting_input)() {
            self.unused = self.read_line();
        }
        let value = parse(self.unused.as_deref()?).ok()?;
        self.unused = None;
        Some(value)
    }

    fn ask(&mut self, question: &str) -> Option<String> {
        self.input.as_ref()?;
        self.has_asked = true;
        print!("{question}: ");
        let _the_answer_counts_without_a_prompt = io::stdout().flush();
        let answer = self.unused.take().or_else(|| self.read_line());
        if answer.is_none() {
            println!();
        }
        answer
    }

    fn read_line(&mut self) -> Option<String> {
        let mut line = Vec::new();
        let read = self.input.as_mut()?.take(LINE_BYTES_MAX).read_until(b'\n', &mut line);
        if !read.is_ok_and(|bytes| bytes > 0) {
            self.input = None;
            return None;
        }
        Some(String::from_utf8_lossy(&line).trim_start_matches('\u{feff}').trim().to_owned())
    }
}

/// Parses the answer to a question that takes yes or no.
pub fn yes_or_no(answer: &str) -> Result<bool, Failure> {
    match answer.to_lowercase().as_str() {
        "y" | "yes" => Ok(true),
        "n" | "no" => Ok(false),
        _ => Err(Failure::usage("answer y or n")),
    }
}

/// The most times that a question is asked, in case a program repeats a wrong answer for ever.
const ATTEMPTS_MAX: usize = 20;
const LINE_BYTES_MAX: u64 = 4096;
