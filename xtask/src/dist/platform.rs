//! The systems that a server binary runs on, in the terms of npm and pip.

use std::env::consts::{ARCH, OS};
use std::path::Path;
use std::process::Command;

use anyhow::{Context, bail};

use crate::steps::run;

/// The first version of macOS for Apple silicon.
pub(super) const MACOS_MAJOR_MIN: u32 = 11;

/// What makes an installer refuse a package whose binary would not start.
pub(super) struct Platform {
    /// Fields of `package.json`, as arguments of `npm pkg set`.
    pub(super) npm_fields: Vec<String>,
    /// The wheel's platform tag, such as `manylinux_2_17_x86_64`.
    pub(super) wheel_tag: String,
}

impl Platform {
    /// Inspects `binary`, which must be for this machine's operating system and architecture.
    pub(super) fn of(binary: &Path) -> anyhow::Result<Self> {
        let mut version = Command::new(binary);
        version.arg("--version");
        run(version).context("the server binary must run on this machine")?;

        let (npm_cpu, macos_arch) = match ARCH {
            "aarch64" => ("arm64", "arm64"),
            "x86_64" => ("x64", "x86_64"),
            _ => bail!("unsupported architecture: {ARCH}"),
        };
        let mut npm_fields = vec![format!("cpu[]={npm_cpu}")];
        let wheel_tag = match OS {
            "linux" => {
                npm_fields.push("os[]=linux".to_owned());
                if let Some(minor) = glibc_minor_needed(&version_info(binary)?) {
                    npm_fields.push("libc[]=glibc".to_owned());
                    format!("manylinux_2_{minor}_{ARCH}")
                } else {
                    format!("linux_{ARCH}")
                }
            }
            "macos" => {
                npm_fields.push("os[]=darwin".to_owned());
                format!("macosx_{MACOS_MAJOR_MIN}_0_{macos_arch}")
            }
            _ => bail!("unsupported operating system: {OS}"),
        };
        Ok(Self {
            npm_fields,
            wheel_tag,
        })
    }
}

/// Lists the symbol versions that `binary` needs from shared libraries.
fn version_info(binary: &Path) -> anyhow::Result<String> {
    let mut readelf = Command::new("readelf");
    readelf.args(["--version-info", "--wide"]).arg(binary);
    let output = readelf.output().context("start readelf, from binutils")?;
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        bail!("read {}: {}", binary.display(), stderr.trim());
    }
    Ok(String::from_utf8(output.stdout)?)
}

/// The `N` of the oldest glibc `2.N` that has every version in `version_info`, if it names any.
fn glibc_minor_needed(version_info: &str) -> Option<u32> {
    let words = version_info.split_whitespace();
    let versions = words.filter_map(|word| word.strip_prefix("GLIBC_"));
    let minors = versions.filter_map(|version| match version {
        // Packed relocations, which the loader supports since 2.36.
        "ABI_DT_RELR" => Some(36),
        _ => version.split('.').nth(1)?.parse().ok(),
    });
    minors.max()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_highest_glibc_version_is_needed() {
        for (names, minor) in [
            ("GLIBC_2.9 GLIBC_2.17 GLIBC_2.2.5", Some(17)),
            ("GLIBC_2.3.4 GCC_4.20.0 GLIBCXX_3.40", Some(3)),
            ("GLIBC_ABI_DT_RELR GLIBC_2.34", Some(36)),
            ("GCC_3.0", None),
        ] {
            let line = |name| format!("  0x0010:   Name: {name}  Flags: none  Version: 2\n");
            let version_info: String = names.split(' ').map(line).collect();
            assert_eq!(glibc_minor_needed(&version_info), minor, "{names}");
        }
    }
}
