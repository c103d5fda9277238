//! Evaluates simple shell arithmetic, such as `$((PORT + 1))`.

use {
    super::{Shell, Value},
    crate::flags_file::word::{UnknownValue, is_variable_name},
    brush_parser::{
        arithmetic,
        ast::{ArithmeticExpr, ArithmeticTarget, BinaryOperator},
    },
};

impl Shell {
    pub(super) fn arithmetic(&mut self, raw: &str) -> Result<i64, UnknownValue> {
        self.forget_assigned(raw);
        let text = self.single_text(raw)?;
        // Anything else is unsupported, and might keep the backtracking parser busy.
        let is_simple = text.len() <= 100
            && text.matches('(').count() <= 3
            && text.chars().all(|letter| letter.is_ascii_alphanumeric() || " _+-*/%()".contains(letter));
        let expression = is_simple.then(|| arithmetic::parse(text.trim()).ok()).flatten();
        expression.and_then(|expression| self.evaluate(&expression)).ok_or_else(|| self.unsupported(raw))
    }

    /// Marks the variables in a shell arithmetic expression as unknown, if the expression may assign to one.
    pub(super) fn forget_assigned(&mut self, raw: &str) {
        let without_comparisons = raw.replace("==", " ").replace("!=", " ");
        if !["=", "++", "--"].iter().any(|operator| without_comparisons.contains(operator)) {
            return;
        }
        let names = raw.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
        let unknown = self.unsupported(raw);
        for name in names.filter(|name| is_variable_name(name)) {
            self.state.set(name, Value::Unknown(unknown.clone()), &self.place);
        }
    }

    fn evaluate(&self, expression: &ArithmeticExpr) -> Option<i64> {
        match expression {
            ArithmeticExpr::Literal(number) => Some(*number),
            ArithmeticExpr::Reference(ArithmeticTarget::Variable(name)) => {
                let value = self.state.get(name, &self.place);
                decimal(value.as_text()?)
            }
            ArithmeticExpr::BinaryOp(operator, left, right) => {
                let (left, right) = (self.evaluate(left)?, self.evaluate(right)?);
                match operator {
                    BinaryOperator::Add => left.checked_add(right),
                    BinaryOperator::Subtract => left.checked_sub(right),
                    BinaryOperator::Multiply => left.checked_mul(right),
                    BinaryOperator::Divide => left.checked_div(right),
                    BinaryOperator::Modulo => left.checked_rem(right),
                    _other => None,
                }
            }
            _other => None,
        }
    }
}

/// Parses a decimal number. Returns `None` if it has a leading zero, because bash would read it as octal.
pub(super) fn decimal(text: &str) -> Option<i64> {
    text.parse().ok().filter(|number: &i64| number.to_string() == text)
}
