//! `cargo xtask browsers`: the tests of live pages in Firefox and WebKit.

use std::time::Duration;

use anyhow::ensure;
use clap::ValueEnum;

use super::javascript::{self, FILE_SUFFIX};
use crate::build::Build;
use crate::jobs::{self, Job};
use crate::steps::run;
use crate::{clients, workspace};

const FILES: [&str; 5] = [
    "page-morph.test.js",
    "page-script.test.js",
    "page-safety.test.js",
    "page-live.test.js",
    "page-check.test.js",
];

/// Both browsers take several times as long as Chromium to open a page.
const FILE_TIMEOUT: Duration = Duration::from_secs(1800);

/// The arguments of `cargo xtask browsers`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The browsers to test in.
    #[arg(value_name = "BROWSER", default_values = ["firefox", "webkit"])]
    browsers: Vec<Browser>,
    /// Only the tests whose name contains NAME, or those of a file.
    #[arg(short = 'k', value_name = "NAME")]
    filter: Option<String>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Browser {
    Firefox,
    Webkit,
}

impl Browser {
    const fn name(self) -> &'static str {
        match self {
            Self::Firefox => "firefox",
            Self::Webkit => "webkit",
        }
    }

    const fn packages(self) -> &'static [&'static str] {
        match self {
            Self::Firefox => &["firefox-esr"],
            Self::Webkit => &["libwebkit2gtk-4.1-0", "xvfb", "xdotool"],
        }
    }

    fn job(self, filter: Option<&str>) -> Job {
        let (files, names) = match filter {
            Some(file) if file.ends_with(FILE_SUFFIX) => (filter.as_slice(), &[][..]),
            _ => (&FILES[..], filter.as_slice()),
        };
        let mut job = javascript::job(self.name(), files, names, FILE_TIMEOUT);
        job.command.env("TIDINGS_BROWSER", self.name());
        job
    }
}

pub(crate) fn test(options: &Options) -> anyhow::Result<()> {
    ensure!(clients::install_js()?, "the browser tests need npm");
    run(clients::npm(&["run", "--silent", "build"]))?;
    let mut jobs = Vec::new();
    for browser in &options.browsers {
        // Where it cannot be installed, the tests look for it, and report if it is missing.
        clients::install_debian(browser.packages())?;
        jobs.push(browser.job(options.filter.as_deref()));
    }
    Build::new(&workspace::crates()?).tests(&[], true)?;
    let passed = jobs::run(jobs, Vec::new(), 1)?;
    ensure!(passed > 0, "no test can run with these options");
    Ok(())
}
