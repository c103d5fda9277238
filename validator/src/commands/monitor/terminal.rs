//! Switches the terminal to its alternate screen with unbuffered input, and restores it afterwards.

use {
    std::{
        io::{self, Read, Write},
        process::{Command, Stdio},
    },
    tandem_env::exit::Failure,
};

pub struct Terminal {
    /// The original terminal settings, from `stty -g`.
    before: String,
    /// The lines that are on the screen, kept so that only changes are redrawn.
    shown: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Key {
    Letter(char),
    /// No key was pressed for a second.
    None,
}

impl Terminal {
    /// Enters full-screen mode. Dropping the value restores the terminal.
    pub fn take() -> Result<Self, Failure> {
        let before = stty(&["-g"])?.trim().to_owned();
        // Reads time out after a second. Ctrl-C arrives as a key, so that the terminal is still restored.
        stty(&["-icanon", "-echo", "-isig", "min", "0", "time", "10"])?;
        print!("\x1b[?1049h\x1b[?25l");
        Ok(Self { before, shown: Vec::new() })
    }

    /// Returns the number of columns and rows, or 80 by 24 if they are unknown.
    pub fn size(&self) -> (usize, usize) {
        let size = stty(&["size"]).unwrap_or_default();
        let mut numbers = size.split_whitespace().filter_map(|number| number.parse().ok()).filter(|number| *number > 0);
        let lines = numbers.next().unwrap_or(24);
        (numbers.next().unwrap_or(80), lines)
    }

    /// Redraws only the lines that have changed, so that a slow connection keeps up.
    pub fn show(&mut self, lines: Vec<String>) -> Result<(), Failure> {
        let mut text = String::new();
        for (number, line) in lines.iter().enumerate() {
            if self.shown.get(number) != Some(line) {
                text += &format!("\x1b[{};1H{line}\x1b[0m\x1b[K", number + 1);
            }
        }
        if lines.len() < self.shown.len() {
            text += &format!("\x1b[{};1H\x1b[J", lines.len() + 1);
        }
        self.shown = lines;
        let mut out = io::stdout().lock();
        out.write_all(text.as_bytes()).and_then(|()| out.flush()).map_err(Failure::failed)
    }

    /// Clears the screen after a resize, so that the next `show` redraws everything.
    pub fn forget(&mut self) {
        self.shown.clear();
        print!("\x1b[2J");
    }

    /// Waits up to one second for a key press.
    pub fn key(&self) -> Result<Key, Failure> {
        let mut byte = [0];
        Ok(match io::stdin().lock().read(&mut byte).map_err(Failure::failed)? {
            0 => Key::None,
            // Ctrl-C, Ctrl-D and Escape.
            _ if [3, 4, 27].contains(&byte[0]) => Key::Letter('q'),
            _ => Key::Letter(char::from(byte[0]).to_ascii_lowercase()),
        })
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        print!("\x1b[?25h\x1b[?1049l");
        let _nothing_more_can_be_done = io::stdout().flush();
        let _as_before = stty(&[&self.before]);
    }
}

/// Runs `stty`, which every system with terminals has, and returns its output.
fn stty(words: &[&str]) -> Result<String, Failure> {
    let ended = Command::new("stty").args(words).stdin(Stdio::inherit()).stderr(Stdio::null()).output();
    match ended {
        Ok(output) if output.status.success() => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        Ok(_) | Err(_) => Err(Failure::failed("this terminal cannot show a screen (no stty)")
            .remedy("validator monitor --lines prints a line a second")),
    }
}
