//! Fields that earlier releases stored in another shape.

use serde::{Deserialize, Deserializer};

/// Reads a list, in place of which earlier releases stored one item or `null`.
pub(crate) fn one_or_several<'de, D, T>(file: D) -> Result<Vec<T>, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de>,
{
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Stored<Item> {
        Several(Vec<Item>),
        One(Item),
        None,
    }
    Ok(match Stored::<T>::deserialize(file)? {
        Stored::Several(items) => items,
        Stored::One(item) => vec![item],
        Stored::None => Vec::new(),
    })
}
