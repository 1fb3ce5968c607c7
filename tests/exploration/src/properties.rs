//! Properties, and counts of their checks.

use std::fmt::Debug;

/// A named property, declared with [`properties!`](crate::properties).
pub trait Property: Copy + Debug + PartialEq + 'static {
    /// All properties.
    const ALL: &'static [Self];

    /// The description.
    fn says(self) -> &'static str;

    /// The index in `ALL`.
    fn index(self) -> usize;
}

/// Declares an enum `Property` from names and descriptions.
#[macro_export]
macro_rules! properties {
    ($(#[doc = $says:literal] $name:ident,)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(super) enum Property {
            $(#[doc = $says] $name,)*
        }

        impl $crate::Property for Property {
            const ALL: &'static [Self] = &[$(Self::$name,)*];

            fn says(self) -> &'static str {
                match self {
                    $(Self::$name => $says.trim_ascii(),)*
                }
            }

            fn index(self) -> usize {
                self as usize
            }
        }
    };
}

/// Counts successful checks per property, and keeps the first violation.
#[derive(Debug)]
pub struct Ledger<P> {
    held: Vec<u64>,
    /// The first violated property.
    pub broken: Option<P>,
}

impl<P: Property> Default for Ledger<P> {
    fn default() -> Self {
        Self { held: vec![0; P::ALL.len()], broken: None }
    }
}

impl<P: Property> Ledger<P> {
    /// An empty ledger.
    pub fn new() -> Self {
        Self::default()
    }

    /// Notes whether a property holds.
    pub fn check(&mut self, property: P, holds: bool) {
        if holds {
            self.held[property.index()] += 1;
        } else {
            self.broken.get_or_insert(property);
        }
    }

    /// The number of successful checks of a property.
    pub fn held(&self, property: P) -> u64 {
        self.held[property.index()]
    }

    /// Adds another ledger's counts.
    pub fn add(&mut self, other: &Self) {
        for (held, more) in self.held.iter_mut().zip(&other.held) {
            *held += more;
        }
    }
}
