//! The thread that surveys the deployment, and its latest result.

use crate::dashboard::series::Series;
use crate::dashboard::timeline::Timeline;
use crate::dashboard::{lock, state};
use client::Address;
use std::io;
use std::sync::{Arc, Condvar, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use survey::{Access, Deployment, Surveyor};

const INTERVAL: Duration = Duration::from_secs(1);
/// How long a survey waits for slow nodes. Their replies count for the next one.
const WAIT: Duration = Duration::from_millis(700);
/// The same for the first survey, in which a slow node would appear as unreachable.
const FIRST_WAIT: Duration = Duration::from_secs(3);

/// The result of one survey.
pub(crate) struct Survey {
    pub(crate) deployment: Deployment,
    pub(crate) json: state::SurveyJson,
}

/// The thread ends when this is dropped.
pub(crate) struct Monitor {
    /// Present until the thread is started.
    seeds: Mutex<Option<(Vec<Address>, Access)>>,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    latest: Mutex<Option<Arc<Survey>>>,
    published: Condvar,
}

impl Monitor {
    /// The surveys start from the first of the seeds that replies.
    pub(crate) fn new(seeds: Vec<Address>, access: &Access) -> Self {
        Monitor { seeds: Mutex::new(Some((seeds, access.clone()))), shared: Arc::default() }
    }

    /// Starts the thread, unless that was done before.
    pub(crate) fn start(&self) -> io::Result<()> {
        let Some((seeds, access)) = lock(&self.seeds).take() else { return Ok(()) };
        let shared = Arc::downgrade(&self.shared);
        let thread = std::thread::Builder::new().name("monitor".into());
        thread.spawn(move || watch(&seeds, access, &shared)).map(drop)
    }

    /// The latest survey. The first call may have to wait for it.
    pub(crate) fn latest(&self) -> io::Result<Arc<Survey>> {
        self.start()?;
        let (latest, published) = (lock(&self.shared.latest), &self.shared.published);
        let waited = published.wait_timeout_while(latest, FIRST_WAIT * 3, |state| state.is_none());
        let latest = waited.unwrap_or_else(PoisonError::into_inner).0.clone();
        latest.ok_or_else(|| io::Error::other("The nodes have not been read yet."))
    }
}

fn watch(seeds: &[Address], access: Access, shared: &Weak<Shared>) {
    let replying = seeds.iter().find(|seed| access.connect(*seed).is_ok());
    let Some(seed) = replying.or(seeds.first()) else { return };
    let mut surveyor = Surveyor::new(seed.clone(), access);
    let (mut series, mut timeline) = (Series::default(), Timeline::default());
    let mut wait = FIRST_WAIT;
    while let Some(shared) = shared.upgrade() {
        let began = Instant::now();
        let deployment = surveyor.survey(std::mem::replace(&mut wait, WAIT));
        let now =
            SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64;
        series.add(now, &deployment);
        timeline.observe(now, &deployment);
        let json = state::survey(now, seed, &deployment, &timeline, &series);
        *lock(&shared.latest) = Some(Arc::new(Survey { deployment, json }));
        shared.published.notify_all();
        std::thread::sleep(INTERVAL.saturating_sub(began.elapsed()));
    }
}
