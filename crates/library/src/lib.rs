//! Documents as live web pages.
