//! MySQL and MariaDB as the database of live endpoints.
