//! The exit code and message for each error of the HTTP API.

use client::http::ApiError;
use hyper::StatusCode;

use super::failure::Failure;
use super::output::printable;

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Self {
        let text = printable(&error.to_string());
        match error {
            ApiError::Request(_) => Self::usage(text),
            ApiError::Transport(error) if error.is_refused => {
                Self::unreachable(text).fix("start a server with `tidings serve` or check --url")
            }
            ApiError::Transport(_) | ApiError::Disconnected => Self::unreachable(text),
            ApiError::Rejected { status, fix, .. } => match status {
                StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Self::unauthorised(text),
                _ => Self::no(text),
            }
            .fix(printable(&fix)),
            _ => Self::no(format!("{text}; check --url")),
        }
    }
}
