//! Pages of live endpoints, which open during writes and close a few rounds later.

use std::collections::VecDeque;

use testkit::process::ServerProcess;

use super::super::endpoints::{Endpoint, Site, addresses};
use super::ACTIVE_USERS;
use crate::soak::random;

/// The users of one group. Each has a page for every endpoint.
const GROUP_USERS: u32 = 10;

/// A group arrives in each round, and stays for this many.
const GROUPS: usize = 4;

#[derive(Default)]
pub(super) struct Visitors {
    groups: VecDeque<Site>,
}

impl Visitors {
    /// Opens a group's pages on `site`, and closes those of the oldest group.
    pub(super) async fn arrive(
        &mut self,
        mut site: Site,
        server: &ServerProcess,
    ) -> anyhow::Result<()> {
        let first_user = 1 + random((ACTIVE_USERS - GROUP_USERS).into()) as u32;
        let pages = addresses(&Endpoint::TRACKER, first_user, first_user + GROUP_USERS - 1);
        site.open_live(&pages, server.http(), pages.len()).await?;
        if self.groups.len() == GROUPS {
            self.groups.pop_front();
        }
        self.groups.push_back(site);
        Ok(())
    }

    /// Waits until each page equals a fresh response. No write may be running.
    ///
    /// Returns the number of pages, and of recordings since the last call.
    pub(super) async fn compare(&self, server: &ServerProcess) -> anyhow::Result<(u64, u64)> {
        let mut pages = 0;
        let mut recordings = 0;
        for site in &self.groups {
            site.wait_until_current(server).await?;
            pages += site.pages.len() as u64;
            recordings += site.application.log.take().len() as u64;
        }
        Ok((pages, recordings))
    }
}
