//! The client libraries, their dependencies and their command lines.

use crate::tutorials::sandbox::Sandbox;
use anyhow::{Result, ensure};
use std::path::{Path, PathBuf};
use std::process::Command;
use testkit::{npm, tree};

/// A library, by lines for a shell.
pub(super) struct Library {
    pub(super) name: &'static str,
    /// What has to be installed.
    packages: &'static str,
    /// How it can find the primary: `sentinel` or `cluster`.
    pub(super) modes: &'static [&'static str],
    /// Prints its version, if it is installed.
    version: &'static str,
    /// What its program needs once; it must succeed.
    build: &'static str,
    /// Its program.
    program: &'static str,
}

const BOTH: &[&str] = &["sentinel", "cluster"];
/// What comes from npm: these versions, fetched the first time.
const MODULES: [&str; 2] = ["ioredis@6.2.0", "thunk-redis@2.2.4"];

pub(super) const LIBRARIES: [Library; 7] = [
    Library {
        name: "redis-py",
        packages: "Debian's python3-redis",
        modes: BOTH,
        version: "/usr/bin/python3 -c 'import redis.cluster; print(redis.__version__)'",
        build: "",
        program: "/usr/bin/python3 -B $FILES/redis_py.py",
    },
    Library {
        name: "ioredis",
        packages: "node and npm, which fetches it",
        modes: BOTH,
        version: r#"node -p 'require("ioredis/package.json").version'"#,
        build: "",
        program: "node $FILES/ioredis.js",
    },
    Library {
        name: "thunk-redis",
        packages: "node and npm, which fetches it",
        modes: &["cluster"],
        version: r#"node -p 'require("thunk-redis/package.json").version'"#,
        build: "",
        program: "node $FILES/thunk_redis.js",
    },
    Library {
        name: "predis",
        packages: "Debian's php-cli and php-predis",
        modes: BOTH,
        version: r#"php -r 'require "Predis/autoload.php"; echo Predis\Client::VERSION;'"#,
        build: "",
        program: "php $FILES/predis.php",
    },
    Library {
        name: "redis-rb",
        packages: "Debian's ruby-redis",
        modes: BOTH,
        version: "ruby -r redis -e 'puts Redis::VERSION'",
        build: "",
        program: "ruby $FILES/redis_rb.rb",
    },
    Library {
        name: "go-redis",
        packages: "Debian's golang-go and golang-gopkg-redis.v5-dev",
        modes: BOTH,
        version: "GO111MODULE=off GOPATH=/usr/share/gocode go list gopkg.in/redis.v5 | \
                  grep -o 'v5$'",
        build: "GO111MODULE=off GOPATH=/usr/share/gocode go build -o go_redis $FILES/go_redis.go",
        program: "./go_redis",
    },
    Library {
        name: "jedis",
        packages: "a JDK, and a CLASSPATH with jedis-VERSION.jar and what that needs",
        modes: BOTH,
        version: "javap redis.clients.jedis.JedisSentineled >/dev/null && \
                  echo $CLASSPATH | grep -oP 'jedis-\\K[0-9.]+(?=\\.jar)'",
        build: "javac -d . $FILES/Jedis.java",
        program: "java -cp .:$CLASSPATH Jedis",
    },
];

/// Where programs of JavaScript find their packages, if they can be had.
pub(super) fn modules() -> PathBuf {
    npm::modules(&tree::target_dir().join("tmp"), &MODULES).unwrap_or_else(|error| {
        println!("no packages of npm: {error:#}");
        PathBuf::new()
    })
}

impl Library {
    /// Its version, if it is installed.
    pub(super) fn version(&self, sandbox: &Sandbox, modules: &Path) -> Result<Option<String>> {
        let output = self.command(sandbox, modules, self.version).output()?;
        let version = String::from_utf8_lossy(&output.stdout).trim().to_string();
        if !output.status.success() || version.is_empty() {
            println!("not tried: {}, which needs {}", self.name, self.packages);
            return Ok(None);
        }
        let output = self.command(sandbox, modules, self.build).output()?;
        let said = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "the program of {}: {said}", self.name);
        Ok(Some(version))
    }

    /// Its program, which wants to be told its part.
    pub(super) fn program(&self, sandbox: &Sandbox, modules: &Path) -> Command {
        // `exec` replaces the shell, so that a kill reaches the program.
        let mut command = self.command(sandbox, modules, &format!("exec {} \"$@\"", self.program));
        command.arg("sh");
        command
    }

    fn command(&self, sandbox: &Sandbox, modules: &Path, line: &str) -> Command {
        let files = concat!(env!("CARGO_MANIFEST_DIR"), "/src/tutorials/clients");
        let mut command = Command::new("sh");
        command.args(["-c", line]).current_dir(sandbox.path("."));
        command.env("FILES", files).env("NODE_PATH", modules);
        command
    }
}
