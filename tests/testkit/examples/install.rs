//! Installs the servers that cluster tests start, so that no test has to wait for that.

use std::process::ExitCode;
use std::thread;

use testkit::programs;

/// If one cannot be installed, fails and prints how to get it.
fn main() -> ExitCode {
    let minio = thread::spawn(programs::minio);
    let results = [programs::nats_server(), minio.join().expect("no panic")];
    let errors = results.into_iter().filter_map(Result::err);
    let advice: Vec<_> = errors.map(|error| error.to_string()).collect();
    if advice.is_empty() {
        return ExitCode::SUCCESS;
    }
    eprintln!("{}", advice.join("; "));
    ExitCode::FAILURE
}
