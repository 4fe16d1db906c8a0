//! The expressions of APPLY and FILTER.

mod functions;
mod parse;
mod time;

use std::cmp::Ordering;

use self::functions::Function;
use crate::error::quoted;
use crate::value::Value;
use crate::{Budget, Error};

/// A parsed expression.
#[derive(Clone, Debug)]
pub(crate) enum Expression {
    Constant(Value),
    Property {
        name: Vec<u8>,
        slot: usize,
    },
    Not(Box<Expression>),
    /// Operators of one precedence, applied from the left. A long sum is therefore not a deep tree.
    Chain(Box<Expression>, Vec<(Operator, Expression)>),
    Call(&'static Function, Vec<Expression>),
    /// False if the row lacks one of the properties in these slots.
    IfPresent(Vec<usize>, Box<Expression>),
}

/// A binary operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operator {
    Or,
    And,
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
    Power,
}

/// Returns the position in a row of the property with a name.
pub(crate) type Resolver<'r> = dyn FnMut(&[u8]) -> Result<usize, Error> + 'r;

impl Expression {
    pub(crate) fn parse(text: &[u8], resolve: &mut Resolver<'_>) -> Result<Expression, Error> {
        parse::parse(text, resolve)
    }

    /// Makes each comparison with a missing property false, as in the FILTER of a definition.
    pub(crate) fn tolerate_missing(self) -> Expression {
        match self {
            Expression::Not(inner) => Expression::Not(Box::new(inner.tolerate_missing())),
            Expression::Chain(first, rest) if matches!(rest[0].0, Operator::And | Operator::Or) => {
                let rest =
                    rest.into_iter().map(|(operator, right)| (operator, right.tolerate_missing()));
                Expression::Chain(Box::new(first.tolerate_missing()), rest.collect())
            }
            Expression::Chain(ref first, ref rest) if rest[0].0.is_comparison() => {
                let slots =
                    [&**first, &rest[0].1].into_iter().filter_map(|operand| match operand {
                        Expression::Property { slot, .. } => Some(*slot),
                        _ => None,
                    });
                Expression::IfPresent(slots.collect(), Box::new(self))
            }
            other => other,
        }
    }

    /// Evaluates the expression. Reading a property that the row lacks is an error.
    pub(crate) fn evaluate(&self, row: &[Option<Value>], budget: &Budget) -> Result<Value, Error> {
        budget.spend(1)?;
        match self {
            Expression::Constant(value) => Ok(value.clone()),
            Expression::Property { name, slot } => {
                row.get(*slot).cloned().flatten().ok_or_else(|| {
                    Error::invalid(format!(
                        "Could not find the value for a parameter name, consider using EXISTS if \
                         applicable for {}",
                        quoted(name)
                    ))
                })
            }
            Expression::Not(inner) => Ok(Value::boolean(!inner.evaluate(row, budget)?.is_true())),
            Expression::Chain(first, rest) => {
                let mut left = first.evaluate(row, budget)?;
                for (operator, right) in rest {
                    left = match operator {
                        Operator::Or if left.is_true() => return Ok(Value::boolean(true)),
                        Operator::And if !left.is_true() => return Ok(Value::boolean(false)),
                        _ => operator.apply(&left, &right.evaluate(row, budget)?, budget)?,
                    };
                }
                Ok(left)
            }
            Expression::Call(function, arguments) => function.call(arguments, row, budget),
            Expression::IfPresent(slots, inner) => {
                let is_present = slots.iter().all(|&slot| row[slot].is_some());
                if is_present { inner.evaluate(row, budget) } else { Ok(Value::boolean(false)) }
            }
        }
    }
}

impl Operator {
    fn is_comparison(self) -> bool {
        use Operator::{Equal, Greater, GreaterOrEqual, Less, LessOrEqual, NotEqual};
        matches!(self, Equal | NotEqual | Less | LessOrEqual | Greater | GreaterOrEqual)
    }

    fn apply(self, left: &Value, right: &Value, budget: &Budget) -> Result<Value, Error> {
        budget.spend_bytes(left.footprint() + right.footprint())?;
        let order = |accepts: fn(Ordering) -> bool| {
            let order =
                compare(left, right).ok_or_else(|| Error::invalid("Error converting string"));
            Ok(Value::boolean(accepts(order?)))
        };
        let arithmetic = |compute: fn(f64, f64) -> f64| match (left.to_number(), right.to_number())
        {
            (Some(left), Some(right)) => Ok(Value::Number(compute(left, right))),
            _ => Err(Error::invalid("Invalid numeric value")),
        };
        match self {
            Operator::Or | Operator::And => Ok(Value::boolean(right.is_true())),
            Operator::Equal => Ok(Value::boolean(compare(left, right) == Some(Ordering::Equal))),
            Operator::NotEqual => Ok(Value::boolean(compare(left, right) != Some(Ordering::Equal))),
            Operator::Less => order(Ordering::is_lt),
            Operator::LessOrEqual => order(Ordering::is_le),
            Operator::Greater => order(Ordering::is_gt),
            Operator::GreaterOrEqual => order(Ordering::is_ge),
            Operator::Add => arithmetic(|left, right| left + right),
            Operator::Subtract => arithmetic(|left, right| left - right),
            Operator::Multiply => arithmetic(|left, right| left * right),
            Operator::Divide => arithmetic(|left, right| left / right),
            Operator::Remainder => arithmetic(|left, right| left % right),
            Operator::Power => arithmetic(f64::powf),
        }
    }
}

/// Compares as numbers if either operand is one. Returns `None` if the other is not a number.
fn compare(left: &Value, right: &Value) -> Option<Ordering> {
    match (left, right) {
        (Value::Null, _) | (_, Value::Null) => Some(left.cmp(right)),
        (Value::Number(_), _) | (_, Value::Number(_)) => {
            // Redis finds NaN neither less nor greater than a number, and so equal to it.
            Some(left.to_number()?.partial_cmp(&right.to_number()?).unwrap_or(Ordering::Equal))
        }
        _ => Some(left.cmp(right)),
    }
}
