//! Classifies the errors of the library and the server.

use database::Error;
use mysql_async::{DriverError, IoError, ServerError};

/// The library wraps this error of its codec, and does not export the type.
const TOO_LARGE: &str = "Packet is larger than max_allowed_packet";

pub(crate) fn classify(error: mysql_async::Error) -> Error {
    match error {
        mysql_async::Error::Server(error) => of_server(error),
        mysql_async::Error::Driver(
            error @ (DriverError::MixedParams
            | DriverError::Params(_)
            | DriverError::StmtParamsMismatch { .. }
            | DriverError::StmtParamsNumberExceedsLimit { .. }),
        ) => Error::Sql(error.to_string()),
        mysql_async::Error::Driver(error) => Error::Unavailable(error.to_string()),
        mysql_async::Error::Io(IoError::Io(error)) if error.to_string() == TOO_LARGE => {
            Error::TooLarge
        }
        mysql_async::Error::Io(IoError::Io(error)) => Error::Unavailable(error.to_string()),
        error => Error::Unavailable(error.to_string()),
    }
}

fn of_server(ServerError { code, message, .. }: ServerError) -> Error {
    match code {
        // `lock_wait_timeout`, and a deadlock with DDL.
        1205 | 1213 => Error::Locked,
        // `max_statement_time` and `max_execution_time`.
        1969 | 3024 => Error::Timeout,
        // The login: no access to the database, a wrong password, an unknown database, a host
        // that is not allowed, socket authentication, an expired password, a locked account, and
        // `require_secure_transport`.
        1044 | 1045 | 1049 | 1130 | 1698 | 1820 | 1862 | 3118 | 4151 | 3159 => {
            Error::Setup(message)
        }
        1203 | 1226 if message.contains("max_user_connections") => Error::Unavailable(format!(
            "{message}; raise that limit to twice `database.connections` plus 8"
        )),
        // Too many connections or statements, a shutdown, a killed statement or connection, an
        // unreadable log, and a table that was rebuilt after the snapshot.
        1040 | 1203 | 1226 | 1461 | 1047 | 1053 | 1317 | 1927 | 4031 | 1236 | 1412 | 1615 => {
            Error::Unavailable(message)
        }
        _ => Error::Sql(message),
    }
}

pub(crate) fn unexpected_response() -> Error {
    Error::Unavailable("the server's response is not that of MySQL or MariaDB".into())
}
