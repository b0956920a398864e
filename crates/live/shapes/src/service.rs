//! The shapes in memory. Clients with equal definitions share one, which outlives their requests.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use database::identity;
use mutex::lock;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use rows::Rows;
use source::{Access, Code, Fault, Principal, RETRY_SOON};
use tokio::sync::OnceCell;
use wire::ContentHash;

use crate::clause::Name;
use crate::handle::Handle;
use crate::horizon::Horizons;
use crate::limits::SHAPE_LINGER;
use crate::message::Layout;
use crate::reader::Reader;
use crate::request::Request;
use crate::select::Printer;
use crate::table::{LiveRows, Select, ShapeTable};
use crate::{invalid, value};

/// How often the database's transactions are sampled while there are readers. TanStack DB waits
/// 5 s for a transaction.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);

/// A shape that was used more recently is probably between two polls, and is never evicted.
const IDLE_MIN: Duration = Duration::from_secs(2);

const SWEEP_INTERVAL: Duration = Duration::from_secs(30);

/// Serves the shapes of one database.
#[derive(Clone, Debug)]
pub struct Shapes(Arc<Shared>);

#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) rows: Rows,
    pub(crate) horizons: Horizons,
    pub(crate) refetches: Counter,
    pub(crate) subsets: Counter,
    /// Identifies this process in handles.
    server_id: String,
    count: Gauge,
    shapes: Mutex<HashMap<String, Arc<Shape>>>,
}

#[derive(Debug)]
pub(crate) struct Shape {
    live: OnceCell<Arc<LiveRows>>,
    /// Identifies this log among those of all servers and runs. Never 0, but its lowest byte is.
    pub(crate) log_id: u64,
    pub(crate) layout: Arc<Layout>,
    pub(crate) used_at: Mutex<Instant>,
}

/// The outcome of a valid and authorised request.
#[derive(Debug)]
pub enum Opened {
    /// The request's handle is that of another definition or server. This one replaces it.
    Expired(String),
    /// The shape's rows are loaded.
    Reader(Box<Reader>),
}

/// A request, resolved against its entity.
#[derive(Debug)]
pub(crate) struct Definition {
    pub(crate) table: ShapeTable,
    /// The columns that a subset may name.
    pub(crate) queryable: Vec<usize>,
    pub(crate) schema: String,
    pub(crate) columns: Vec<usize>,
    select: Select,
    /// A digest of everything that gives the rows their meaning.
    id: String,
}

impl Shapes {
    /// Starts a background task, which ends with the last clone. Must be called within a runtime.
    pub fn new(rows: Rows, registry: &mut Registry) -> Self {
        let shared = Arc::new(Shared {
            rows,
            horizons: Horizons::default(),
            refetches: Counter::default(),
            subsets: Counter::default(),
            server_id: format!("{:016x}", RandomState::new().hash_one(())),
            count: Gauge::default(),
            shapes: Mutex::default(),
        });
        let registry = registry.sub_registry_with_prefix("tidings_shapes");
        registry.register("open", "Distinct shapes in memory", shared.count.clone());
        registry.register(
            "refetches",
            "Offsets that could not be resumed",
            shared.refetches.clone(),
        );
        registry.register("subsets", "Subset snapshots read", shared.subsets.clone());
        tokio::spawn(maintain(Arc::downgrade(&shared)));
        Self(shared)
    }

    /// Authorises a request, and finds or loads its shape. Cancel-safe.
    pub async fn open(
        &self,
        request: Request,
        caller: &Principal,
        access: &Access,
    ) -> Result<Opened, Fault> {
        let mut table = ShapeTable::find(self.0.rows.core(), &request.table, caller, access)?;
        if self.0.rows.is_asleep() {
            // The table may have been altered meanwhile.
            self.0.rows.wake().await?;
            table = ShapeTable::find(self.0.rows.core(), &request.table, caller, access)?;
        }
        let definition = Definition::new(&request, table)?;
        let server = (!definition.table.is_clustered()).then_some(&*self.0.server_id);
        let handle = match Handle::choose(&request, &definition.id, server) {
            Ok(handle) => handle,
            Err(next) => {
                self.0.refetches.inc();
                return Ok(Opened::Expired(next));
            }
        };
        let (shape, live) = match self.load(&definition).await {
            Err(fault) if matches!(fault.code, Code::SubscriptionLimit | Code::Busy) => {
                self.0.evict(IDLE_MIN);
                self.load(&definition).await?
            }
            loaded => loaded?,
        };
        let reader = Reader::new(self.0.clone(), shape, live, definition, request, handle);
        Ok(Opened::Reader(Box::new(reader)))
    }

    async fn load(&self, definition: &Definition) -> Result<(Arc<Shape>, Arc<LiveRows>), Fault> {
        let shape = self.0.find_or_add(definition)?;
        let follow = || async {
            let live = definition.table.follow(&definition.select).await;
            live.map(Arc::new)
        };
        let loaded = async {
            let live = shape.live.get_or_try_init(follow).await?.clone();
            live.reached(0).await.map(|()| live)
        };
        match loaded.await {
            Ok(live) => Ok((shape, live)),
            Err(fault) => {
                self.0.update(|shapes| {
                    if shapes
                        .get(&definition.id)
                        .is_some_and(|it| Arc::ptr_eq(it, &shape))
                    {
                        shapes.remove(&definition.id);
                    }
                });
                Err(fault)
            }
        }
    }
}

impl Shared {
    fn find_or_add(&self, definition: &Definition) -> Result<Arc<Shape>, Fault> {
        let max = self.rows.limits().shapes;
        self.update(|shapes| {
            match shapes.get(&definition.id) {
                Some(shape) if !shape.has_failed() => return Ok(shape.clone()),
                None if shapes.len() >= max => {
                    let detail = format!("at most {max} distinct shapes (`limits.queries.shapes`)");
                    return Err(
                        Fault::detailed(Code::SubscriptionLimit, detail).retry_after(RETRY_SOON)
                    );
                }
                _ => {}
            }
            let shape = Arc::new(Shape {
                live: OnceCell::new(),
                log_id: RandomState::new().hash_one(()) << 9 | 0x100,
                layout: Arc::new(Layout::new(definition.table.table(), &definition.columns)),
                used_at: Mutex::new(Instant::now()),
            });
            shapes.insert(definition.id.clone(), shape.clone());
            Ok(shape)
        })
    }

    /// Forgets the shapes that have had no request for `idle`.
    fn evict(&self, idle: Duration) {
        self.update(|shapes| {
            shapes.retain(|_, it| Arc::strong_count(it) > 1 || lock(&it.used_at).elapsed() < idle);
        });
    }

    fn update<T>(&self, run: impl FnOnce(&mut HashMap<String, Arc<Shape>>) -> T) -> T {
        let mut shapes = lock(&self.shapes);
        let result = run(&mut shapes);
        self.count.set(shapes.len() as i64);
        result
    }
}

impl Shape {
    fn has_failed(&self) -> bool {
        self.live
            .get()
            .is_some_and(|it| it.read(|_, _| ()).is_err())
    }
}

impl Definition {
    fn new(request: &Request, table: ShapeTable) -> Result<Self, Fault> {
        let resolve = |parameter, names: &Option<Vec<Name>>, allowed: &[usize]| {
            let printer = Printer::new(table.table(), table.dialect(), allowed);
            let Some(names) = names else {
                return Ok(allowed.to_vec());
            };
            let named: Result<Vec<_>, _> = names.iter().map(|it| printer.find(it)).collect();
            let named = named.map_err(|problem| invalid(parameter, problem))?;
            if let Some(key) = table.table().key.iter().find(|it| !named.contains(it)) {
                let name = &table.table().columns[*key].name;
                return Err(invalid(
                    parameter,
                    format!("add the primary key column `{name}`"),
                ));
            }
            Ok(allowed
                .iter()
                .copied()
                .filter(|it| named.contains(it))
                .collect())
        };
        let queryable = resolve("queryable_columns", &request.queryable, table.columns())?;
        let columns = resolve("columns", &request.columns, &queryable)?;
        let select = printer(request, &table)?.finish(&columns);
        let schema = value::schema(table.table(), &columns, table.dialect());
        let text = format!("{} {schema} {}", table.identity, encode_select(&select));
        let hash = ContentHash::of(text.as_bytes());
        Ok(Self {
            id: hash.as_bytes()[..16]
                .iter()
                .map(|it| format!("{it:02x}"))
                .collect(),
            table,
            queryable,
            schema,
            columns,
            select,
        })
    }
}

/// The part of a shape's [`identity`] that its filter and columns determine.
fn encode_select(select: &Select) -> String {
    let sql = identity::string(&select.sql);
    let params = identity::list(&select.params, |(name, text)| {
        format!("({}, {})", identity::string(name), identity::string(text))
    });
    format!("Select {{ sql: {sql}, params: {params} }}")
}

/// A printer that has the request's `where`.
pub(crate) fn printer<'a>(request: &Request, table: &'a ShapeTable) -> Result<Printer<'a>, Fault> {
    let mut printer = Printer::new(table.table(), table.dialect(), table.columns());
    if let Some(filter) = &request.filter {
        printer
            .filter(filter)
            .map_err(|problem| invalid("where", problem))?;
    }
    Ok(printer)
}

async fn maintain(shared: Weak<Shared>) {
    let mut swept_at = Instant::now();
    loop {
        tokio::time::sleep(PROBE_INTERVAL).await;
        let Some(shared) = shared.upgrade() else {
            return;
        };
        if shared.horizons.is_needed() {
            // Readers notice an outage through their rows.
            let _ = shared.horizons.probe(&shared.rows).await;
        }
        if swept_at.elapsed() > SWEEP_INTERVAL {
            shared.evict(SHAPE_LINGER);
            swept_at = Instant::now();
        }
    }
}
