//! The HTTP interface of the page.

use crate::dashboard::action::{Action, ActionError, PlanRequest};
use crate::dashboard::guard::{Guard, Scope};
use crate::dashboard::job::Jobs;
use crate::dashboard::monitor::Monitor;
use crate::dashboard::{assets, state};
use crate::doctor::keys::{Rankings, SCAN_SECONDS};
use crate::doctor::keys_json;
use client::json;
use http_server::axum::Router;
use http_server::axum::body::Bytes;
use http_server::axum::extract::{Request, State};
use http_server::axum::http::header::{self, HeaderName, HeaderValue};
use http_server::axum::http::{Method, StatusCode, Uri};
use http_server::axum::middleware::{self, Next};
use http_server::axum::response::{IntoResponse, Response};
use http_server::axum::routing::{get, post};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fmt::Display;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use survey::Access;

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; frame-ancestors 'none'; base-uri 'none'";
const HEADERS: [(HeaderName, &str); 4] = [
    (header::CONTENT_SECURITY_POLICY, POLICY),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::REFERRER_POLICY, "no-referrer"),
    (header::CACHE_CONTROL, "no-store"),
];

/// What the handlers share.
pub(crate) struct App {
    pub(crate) guard: Guard,
    pub(crate) monitor: Monitor,
    pub(crate) jobs: Arc<Jobs>,
    pub(crate) actions: bool,
    /// Locked while keys are measured.
    pub(crate) key_access: Mutex<Access>,
}

/// The body of `/api/run`.
#[derive(Deserialize)]
struct RunRequest {
    /// The ID of the plan.
    id: u64,
}

/// The reply to `/api/run`: an empty object.
#[derive(Serialize)]
struct StartedJson {}

#[derive(Serialize)]
struct ErrorJson {
    error: String,
}

pub(crate) fn router(app: App) -> Router {
    let app = Arc::new(app);
    Router::new()
        .route("/api/state", get(current_state))
        .route("/api/keys", post(keys))
        .route("/api/plan", post(plan))
        .route("/api/run", post(run))
        .fallback(get(asset))
        .layer(middleware::from_fn_with_state(Arc::clone(&app), admit))
        .with_state(app)
}

async fn admit(State(app): State<Arc<App>>, request: Request, next: Next) -> Response {
    let scope = match *request.method() {
        Method::GET | Method::HEAD if assets::find(request.uri().path()).is_some() => Scope::Asset,
        Method::GET | Method::HEAD => Scope::Read,
        // It changes nothing, but is a POST so that browsers send the origin.
        Method::POST if request.uri().path() == "/api/keys" => Scope::Read,
        _ => Scope::Write,
    };
    let mut response = if scope == Scope::Write && !app.actions {
        error(StatusCode::FORBIDDEN, "The dashboard is read-only. Start it with --actions.")
    } else if let Err(denial) = app.guard.check(request.headers(), scope) {
        error(denial.status(), denial)
    } else {
        next.run(request).await
    };
    response
        .headers_mut()
        .extend(HEADERS.map(|(name, value)| (name, HeaderValue::from_static(value))));
    response
}

async fn asset(uri: Uri) -> Response {
    match assets::find(uri.path()) {
        Some((kind, text)) => ([(header::CONTENT_TYPE, kind)], text).into_response(),
        None => error(StatusCode::NOT_FOUND, "No such page."),
    }
}

async fn current_state(State(app): State<Arc<App>>) -> Response {
    http_server::blocking(move || match app.monitor.latest() {
        Ok(survey) => reply(StatusCode::OK, &state::complete(&survey, app.actions, &app.jobs)),
        Err(cause) => error(StatusCode::SERVICE_UNAVAILABLE, cause),
    })
    .await
}

async fn keys(State(app): State<Arc<App>>) -> Response {
    http_server::blocking(move || match (app.key_access.try_lock(), app.monitor.latest()) {
        (Ok(access), Ok(survey)) => {
            let limit = Duration::from_secs(SCAN_SECONDS);
            reply(
                StatusCode::OK,
                &keys_json(&Rankings::measure(&survey.deployment, &access, limit)),
            )
        }
        (Err(_), _) => error(StatusCode::CONFLICT, "Another measurement is running."),
        (_, Err(cause)) => error(StatusCode::SERVICE_UNAVAILABLE, cause),
    })
    .await
}

async fn plan(State(app): State<Arc<App>>, body: Bytes) -> Response {
    act(app, body, |app, request: PlanRequest| {
        let action = Action::read(request)?;
        app.jobs.plan(action, &app.monitor.latest()?.deployment)
    })
    .await
}

async fn run(State(app): State<Arc<App>>, body: Bytes) -> Response {
    act(app, body, |app, RunRequest { id }| {
        app.jobs.run(id, &app.monitor.latest()?.deployment).map(|()| StartedJson {})
    })
    .await
}

type Handler<Body, Reply> = fn(&App, Body) -> Result<Reply, ActionError>;

/// Handlers contact the nodes, so they run off the HTTP thread.
async fn act<Body, Reply>(app: Arc<App>, body: Bytes, handler: Handler<Body, Reply>) -> Response
where
    Body: DeserializeOwned + Send + 'static,
    Reply: Serialize + Send + 'static,
{
    let request = match serde_json::from_slice(&body) {
        Ok(request) => request,
        Err(cause) => {
            return error(StatusCode::BAD_REQUEST, format!("The request is invalid: {cause}."));
        }
    };
    match http_server::blocking(move || handler(&app, request)).await {
        Ok(result) => reply(StatusCode::OK, &result),
        Err(cause @ ActionError::Field(_)) => error(StatusCode::BAD_REQUEST, cause),
        Err(cause) => error(StatusCode::CONFLICT, cause),
    }
}

fn error(status: StatusCode, cause: impl Display) -> Response {
    reply(status, &ErrorJson { error: cause.to_string() })
}

fn reply(status: StatusCode, body: &impl Serialize) -> Response {
    (status, [(header::CONTENT_TYPE, "application/json")], json::compact(body)).into_response()
}
