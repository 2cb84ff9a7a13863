//! Keeps the role and the route of the `rw-port` true without the operator.

pub mod role_check;
pub mod rw_route;
