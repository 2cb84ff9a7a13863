//! Building blocks of the stories, which run the real binary and inject faults.
//!
//! ```text
//! begin        side by side or alone; prints what was measured
//! binary       the `tandem` binary under test
//! ports        free ports with free link ports
//! instance     a client of one instance
//! server       a plain `tandem server`
//! local        a `tandem local` with its instances
//! sharded      the same for a `ShardedCluster`
//! http         stand-ins for an object store, an API server and an HTTP proxy
//! load         many distinct keys, fast
//! collections  hashes and sorted sets of each stored form
//! ledger       writers that record each acknowledged write, and the check at the end
//! equal        instances that must end with the same data
//! ```

pub mod begin;
pub mod binary;
pub mod collections;
pub mod equal;
pub mod http;
pub mod ids;
pub mod instance;
pub mod ledger;
pub mod load;
pub mod local;
pub mod server;
pub mod sharded;

pub use begin::{Story, full_size, scaled};
pub use collections::Collections;
pub use equal::{check_nothing_is_lost, wait_until_equal};
pub use ids::IdClients;
pub use instance::Instance;
pub use ledger::{Ledger, Writers};
pub use local::Local;
pub use server::Server;
pub use sharded::Sharded;
pub use tandem_support::ports;
pub use tandem_support::proxy::Proxy;
