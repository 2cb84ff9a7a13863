//! Formats errors with their causes.

use std::error::Error;

use kube::core::Status;

/// An error of any type.
pub type BoxError = Box<dyn Error + Send + Sync>;

/// Formats an error and its causes on one line, outermost first.
pub fn chain(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut next = error.source();
    while let Some(cause) = next {
        text.push_str(": ");
        if let Some(message) = api_message(cause) {
            return text + message;
        }
        text.push_str(&cause.to_string());
        next = cause.source();
    }
    text
}

/// Returns the message of the API server if `error` wraps its response. The Kubernetes client would append a dump
/// of the whole response.
pub fn api_message(error: &dyn Error) -> Option<&str> {
    let status = error.source()?.downcast_ref::<Box<Status>>()?;
    (!status.message.is_empty()).then_some(&status.message)
}
