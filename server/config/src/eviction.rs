//! The settings of a cache: how much data it keeps, and which keys it evicts.

/// The order in which keys are evicted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EvictionOrder {
    /// Least recently used first.
    Lru,
    /// Least recently modified first.
    Lrm,
    /// Least frequently used first.
    Lfu,
    /// In any order.
    Random,
    /// Earliest expiry first.
    Ttl,
}

/// The value of `maxmemory-policy`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EvictionPolicy {
    /// No key is evicted.
    NoEviction,
    /// Any key may be evicted.
    AllKeys(EvictionOrder),
    /// Only keys with an expiry may be evicted.
    Volatile(EvictionOrder),
}

impl EvictionPolicy {
    pub(crate) const WORDS: &[(&str, Self)] = &[
        ("volatile-lru", Self::Volatile(EvictionOrder::Lru)),
        ("volatile-lfu", Self::Volatile(EvictionOrder::Lfu)),
        ("volatile-random", Self::Volatile(EvictionOrder::Random)),
        ("volatile-ttl", Self::Volatile(EvictionOrder::Ttl)),
        ("volatile-lrm", Self::Volatile(EvictionOrder::Lrm)),
        ("allkeys-lru", Self::AllKeys(EvictionOrder::Lru)),
        ("allkeys-lfu", Self::AllKeys(EvictionOrder::Lfu)),
        ("allkeys-random", Self::AllKeys(EvictionOrder::Random)),
        ("allkeys-lrm", Self::AllKeys(EvictionOrder::Lrm)),
        ("noeviction", Self::NoEviction),
    ];

    /// Returns the name in a configuration file.
    pub fn name(self) -> &'static str {
        let found = Self::WORDS.iter().find(|(_, policy)| *policy == self);
        found.map_or("", |(name, _)| name)
    }

    /// Returns the order; `None` if nothing is evicted.
    pub fn order(self) -> Option<EvictionOrder> {
        match self {
            Self::NoEviction => None,
            Self::AllKeys(order) | Self::Volatile(order) => Some(order),
        }
    }
}

/// The keys about eviction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Eviction {
    /// Which keys are evicted.
    pub policy: EvictionPolicy,
    /// Largest size of the data in bytes; 0 to leave that to `maxmemory`.
    pub maxdata: u64,
    /// How many keys are compared for each that is evicted.
    pub samples: u32,
    /// The larger it is, the more uses it takes to raise a frequency.
    pub lfu_log_factor: u32,
    /// Minutes without a use that lower a frequency by one; 0 for never.
    pub lfu_decay_minutes: u32,
}

impl Default for Eviction {
    fn default() -> Self {
        Self {
            policy: EvictionPolicy::NoEviction,
            maxdata: 0,
            samples: 5,
            lfu_log_factor: 10,
            lfu_decay_minutes: 1,
        }
    }
}

impl Eviction {
    /// Returns the largest size of the data in bytes, if there is one.
    pub fn bound(&self, maxmemory: u64) -> Option<u64> {
        match (self.maxdata, self.policy) {
            (0, EvictionPolicy::NoEviction) => None,
            (0, _) => Some(maxmemory).filter(|bytes| *bytes > 0),
            (bytes, _) => Some(bytes),
        }
    }
}
