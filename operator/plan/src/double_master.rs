//! A `DoubleMaster`: two groups whose primaries replicate to each other.

mod links;
mod validate;

use tandem_api::DoubleMaster;

use crate::fleet::{Fleet, InvalidSpec};
use crate::kind::Kind;

impl Kind for DoubleMaster {
    fn validate(&self) -> Result<Fleet, InvalidSpec> {
        validate::validate(self)
    }
}
