//! Gives our objects to the application's role, because they are in its dumps.
//!
//! `pg_dump` fails on a table that it cannot read. `pg_restore` fails on an object that it cannot
//! drop, or whose owner it cannot assign.

use database::{Error, quote};

use crate::client::connection::Connection;
use crate::publication::delegate::{self, FUNCTION};
use crate::receipts;
use crate::text::Fields;

pub(super) const PUBLICATION: &str = "PUBLICATION tidings";
const SCHEMA: &str = "SCHEMA _tidings";
const RECEIPTS: &str = "TABLE _tidings.receipts_v1";

/// A new owner needs CREATE on the schema, so that precedes its contents.
const OBJECTS: [&str; 4] = [PUBLICATION, SCHEMA, RECEIPTS, FUNCTION];

/// The application's role: ours if it owns a table, or else the owner of most tables, or else of
/// the database. The search path counts first, since a provider has many tables in its own schemas.
/// Only a superuser can give a publication to a role without CREATE on the database.
pub(super) const APPLICATION: &str = "
    select r.oid, rolname, r.oid = datdba as owns_database
    from pg_database d join pg_roles r on r.oid = coalesce((
        select relowner from pg_class c join pg_namespace n on n.oid = relnamespace
        join pg_roles owner on owner.oid = relowner
        where relkind in ('r', 'p') and nspname !~ '^(pg_|information_schema$|_tidings$)'
            and not rolsuper and (has_database_privilege(relowner, d.oid, 'create')
                or (select rolsuper from pg_roles where oid = datdba))
        group by relowner, rolname
        order by rolname = current_user desc,
            count(*) filter (where nspname = any(current_schemas(false))) desc,
            count(*) desc, relowner limit 1), datdba)
    where datname = current_database() and not rolsuper";

/// Who owns an object.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Holder {
    /// It does not exist.
    Nobody,
    /// A role as which the application can act.
    Application,
    Tidings,
    Another,
}

/// How our role relates to the application's.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Relationship {
    Same,
    /// It has the application's privileges, as a member or a superuser.
    Member,
    Separate,
}

pub(super) struct Ownership {
    /// The quoted names of the two roles.
    application: String,
    own_role: String,
    relationship: Relationship,
    owns_database: bool,
    may_dump_receipts: bool,
    /// For each of [`OBJECTS`].
    holders: Vec<Holder>,
}

impl Ownership {
    /// `None` if the application is a superuser, which can dump and restore anything.
    pub(super) async fn load(connection: &mut Connection) -> Result<Option<Self>, Error> {
        let function = delegate::FIND;
        // A publication of whole schemas or of all tables must stay a superuser's.
        let sql = format!(
            "select rolname, current_user::text, pg_has_role(app.oid, 'usage'), owns_database,
                has_table_privilege(app.oid, c.oid, 'select'), owner is null,
                pg_has_role(app.oid, owner, 'usage'), pg_get_userbyid(owner) = current_user
            from ({APPLICATION}) app
            left join pg_namespace n on nspname = '_tidings'
            left join pg_class c on relnamespace = n.oid and relname = 'receipts_v1'
            cross join unnest(array[
                (select case when puballtables
                        or oid in (select pnpubid from pg_publication_namespace)
                    then app.oid else pubowner end from pg_publication where pubname = 'tidings'),
                nspowner, relowner, (select proowner from ({function}) delegate limit 1)
            ]) with ordinality object (owner, place) order by place"
        );
        let rows = connection.query(&sql, &[]).await?;
        let holders = rows
            .iter()
            .map(|row| match [5, 6, 7].map(|index| row.flag(index)) {
                [true, ..] => Holder::Nobody,
                [_, true, _] => Holder::Application,
                [.., true] => Holder::Tidings,
                _ => Holder::Another,
            });
        Ok(rows.first().map(|row| Self {
            application: quote(row.text(0)),
            own_role: quote(row.text(1)),
            relationship: match row.flag(2) {
                _ if row.text(0) == row.text(1) => Relationship::Same,
                true => Relationship::Member,
                false => Relationship::Separate,
            },
            owns_database: row.flag(3),
            may_dump_receipts: row.flag(4),
            holders: holders.collect(),
        }))
    }

    /// True if our role can act as the owner of what the application owns.
    pub(super) fn is_shared(&self) -> bool {
        self.relationship != Relationship::Separate
    }

    /// True if what Tidings creates becomes the application's without an administrator.
    pub(super) fn is_automatic(&self) -> bool {
        self.relationship == Relationship::Same || self.is_shared() && self.owns_database
    }

    /// The existing objects that the application does not own.
    pub(super) fn foreign(&self) -> Vec<&'static str> {
        self.select(|_, holder| matches!(holder, Holder::Tidings | Holder::Another))
    }

    /// What an administrator runs after `script`, which may create some of the objects.
    pub(super) fn transfers(&self, script: &str) -> Vec<String> {
        let script = script
            .replace(" IF NOT EXISTS", "")
            .replace(" OR REPLACE", "");
        let objects = self.select(|object, holder| match holder {
            Holder::Nobody => script.contains(&format!("CREATE {object}")),
            holder => holder != Holder::Application,
        });
        let mut statements = Vec::from_iter(objects.iter().map(|object| self.transfer(object)));
        if !self.is_shared() {
            // A former owner loses its privileges.
            let grants = [SCHEMA, RECEIPTS]
                .into_iter()
                .zip(receipts::grants(&self.own_role));
            let grants = grants.filter(|(object, _)| objects.contains(object));
            statements.extend(grants.map(|(_, grant)| grant));
        }
        statements
    }

    /// What Tidings does by itself with the objects that it owns. Any role might have created the
    /// most tables, so only the database's owner is trusted without an administrator's review.
    pub(super) fn own_statements(&self) -> Vec<String> {
        let objects = self.select(|_, holder| holder == Holder::Tidings && self.owns_database);
        if self.is_shared() {
            objects.iter().map(|object| self.transfer(object)).collect()
        } else if objects.contains(&RECEIPTS) && !self.may_dump_receipts {
            vec![
                format!("GRANT USAGE ON {SCHEMA} TO {}", self.application),
                format!("GRANT SELECT ON {RECEIPTS} TO {}", self.application),
            ]
        } else {
            Vec::new()
        }
    }

    pub(super) fn warning(&self) -> Option<String> {
        let objects = self.foreign();
        let fails_to_dump = objects.contains(&RECEIPTS) && !self.may_dump_receipts;
        let verb = if fails_to_dump {
            "dump or restore"
        } else {
            "restore"
        };
        (!objects.is_empty()).then(|| {
            format!(
                "the role {} cannot {verb} this database, because it does not own {}; run the \
                 script of `tidings doctor --sql`",
                self.application,
                objects.join(", ")
            )
        })
    }

    fn select(&self, is_wanted: impl Fn(&str, Holder) -> bool) -> Vec<&'static str> {
        let objects = OBJECTS.into_iter().zip(&self.holders);
        let wanted = objects.filter(|(object, holder)| is_wanted(object, **holder));
        wanted.map(|(object, _)| object).collect()
    }

    fn transfer(&self, object: &str) -> String {
        format!("ALTER {object} OWNER TO {}", self.application)
    }
}
