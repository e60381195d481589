//! Installs clients from their registries into `target/tmp/clients`, where they are kept.
//!
//! If a registry is unreachable, the client is skipped. A missing version or a failed build
//! is a failure.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use libtest_mimic::Failed;

use crate::deadline;
use crate::roster::{Client, LIBRARIES, Language};

/// The timeout of one step, so that an unresponsive registry does not block the tests.
const FETCH_MAX: Duration = Duration::from_mins(4);
const BUILD_MAX: Duration = Duration::from_mins(10);

/// Why there is no client to be run.
#[derive(Clone, Debug)]
pub enum Missing {
    /// It can't be installed on this machine.
    Skipped(String),
    /// It is installed, but its test program does not build.
    Broken(String),
}

impl Missing {
    /// The result of a test that needs the client: skipped with the reason, or failed.
    pub fn into_result(self) -> Result<Option<String>, Failed> {
        match self {
            Missing::Skipped(why) => Ok(Some(why)),
            Missing::Broken(why) => Err(why.into()),
        }
    }
}

type Installed = Arc<OnceLock<Result<(), Missing>>>;

/// The installations of this run; each is made once, also if clients share it.
#[derive(Clone, Debug, Default)]
pub struct Installations(Arc<Mutex<BTreeMap<PathBuf, Installed>>>);

impl Installations {
    /// The command that runs the program of `client`, installed first if need be.
    pub fn command(&self, client: &Client) -> Result<Command, Missing> {
        let folder = folder(client);
        let once = {
            let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            Arc::clone(all.entry(folder.clone()).or_default())
        };
        once.get_or_init(|| install(client, &folder)).clone()?;
        Ok(command(client, &folder))
    }
}

/// Whether nothing has to be fetched for it.
pub fn is_there(client: &Client) -> bool {
    marked(client, &folder(client))
}

fn sources(client: &Client) -> PathBuf {
    let mut path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients");
    if client.name == LIBRARIES {
        path.push(LIBRARIES);
    }
    path.join(format!("{:?}", client.language).to_lowercase())
}

/// Where it is installed; clients of one manifest share a folder.
pub fn folder(client: &Client) -> PathBuf {
    let name = match client.language {
        language if client.name == LIBRARIES => format!("{LIBRARIES}-{language:?}").to_lowercase(),
        Language::Python | Language::Shell => client.name.to_owned(),
        language => format!("{language:?}").to_lowercase(),
    };
    Path::new(env!("CARGO_TARGET_TMPDIR")).join("clients").join(name)
}

/// The inputs of the installation; if they change, it is made again.
pub fn wanted(client: &Client) -> String {
    let manifest = match client.language {
        Language::Php | Language::Python | Language::Ruby | Language::Shell => {
            return client.requires.to_owned();
        }
        Language::Go => "go.mod",
        Language::Java => "pom.xml",
        Language::Node => "package.json",
        Language::Rust => "Cargo.lock",
    };
    fs::read_to_string(sources(client).join(manifest)).unwrap_or_default()
}

fn marked(client: &Client, folder: &Path) -> bool {
    client.language == Language::Shell
        || fs::read_to_string(folder.join("installed")).is_ok_and(|found| found == wanted(client))
}

fn install(client: &Client, folder: &Path) -> Result<(), Missing> {
    if client.language == Language::Shell {
        return fetched(Command::new(client.requires).arg("--version"));
    }
    let libraries = client.requires.split(' ');
    if client.language == Language::Ruby {
        let options = libraries.map(|library| format!("-r{library}"));
        return loaded(client, Command::new("ruby").args(options).args(["-e", ""]));
    }
    if client.language == Language::Php {
        let code: Vec<_> = libraries.map(|library| format!("require '{library}/autoload.php';")).collect();
        return loaded(client, Command::new("php").args(["-r", &code.concat()]));
    }
    fs::create_dir_all(folder).map_err(|why| Missing::Skipped(format!("{}: {why}", folder.display())))?;
    if !marked(client, folder) {
        fetch(client, folder)?;
        let mark = fs::write(folder.join("installed"), wanted(client));
        mark.map_err(|why| Missing::Skipped(format!("{}: {why}", folder.display())))?;
    }
    build(client, folder)
}

/// Runs a command that only loads libraries of the system.
fn loaded(client: &Client, command: &mut Command) -> Result<(), Missing> {
    let why = format!("{:?} with {} is not installed", client.language, client.requires);
    done(command, FETCH_MAX).map_err(|_| Missing::Skipped(why))
}

fn fetch(client: &Client, folder: &Path) -> Result<(), Missing> {
    let from = sources(client);
    match client.language {
        Language::Shell | Language::Php | Language::Ruby => Ok(()),
        Language::Python => {
            fetched(Command::new("python3").args(["-m", "venv"]).arg(folder))?;
            let pip = ["install", "--quiet", "--no-compile", "--disable-pip-version-check"];
            fetched(Command::new(folder.join("bin/pip")).args(pip).args(client.requires.split_whitespace()))
        }
        Language::Node => {
            copied(&from, folder)?;
            let npm = ["install", "--no-audit", "--no-fund", "--no-package-lock", "--loglevel=error"];
            fetched(Command::new("npm").args(npm).current_dir(folder))
        }
        Language::Go => fetched(Command::new("go").args(["mod", "download"]).current_dir(from)),
        Language::Rust => {
            fetched(Command::new("cargo").args(["fetch", "--quiet", "--locked"]).current_dir(from))
        }
        Language::Java => {
            let mvn = ["-q", "-B", "dependency:copy-dependencies", "-f"];
            let out = format!("-DoutputDirectory={}", folder.join("jars").display());
            fetched(Command::new("mvn").args(mvn).arg(from.join("pom.xml")).arg(out))
        }
    }
}

/// Builds the test program; fast if it was built before.
fn build(client: &Client, folder: &Path) -> Result<(), Missing> {
    let from = sources(client);
    match client.language {
        Language::Shell | Language::Php | Language::Python | Language::Ruby => Ok(()),
        // Modules are looked for beside the program.
        Language::Node => copied(&from, folder),
        Language::Go => {
            built(Command::new("go").args(["build", "-o"]).arg(folder.join("suite")).current_dir(from))
        }
        Language::Rust => {
            let mut command = Command::new("cargo");
            command.args(["build", "--quiet", "--locked", "--target-dir"]).arg(folder);
            built(command.current_dir(from))
        }
        Language::Java => {
            let mut command = Command::new("javac");
            command.arg("-cp").arg(format!("{}/*", folder.join("jars").display()));
            command.arg("-d").arg(folder.join("classes"));
            let files = fs::read_dir(from).into_iter().flatten().flatten().map(|entry| entry.path());
            built(command.args(files.filter(|file| file.extension().is_some_and(|ending| ending == "java"))))
        }
    }
}

fn command(client: &Client, folder: &Path) -> Command {
    let from = sources(client);
    match client.language {
        Language::Shell => Command::new(from.join(format!("{}.sh", client.program))),
        Language::Python => {
            let mut command = Command::new(folder.join("bin/python"));
            command.env("PYTHONPYCACHEPREFIX", folder.join("bytecode")).env_remove("PYTHONDONTWRITEBYTECODE");
            command.arg(from.join(format!("{}.py", client.program)));
            command
        }
        Language::Php => {
            let mut command = Command::new("php");
            command.arg(from.join(format!("{}.php", client.program)));
            command
        }
        Language::Ruby => {
            let mut command = Command::new("ruby");
            command.arg(from.join(format!("{}.rb", client.program)));
            command
        }
        Language::Node => {
            let mut command = Command::new("node");
            command.arg(folder.join(format!("{}.mjs", client.program)));
            command
        }
        Language::Go => {
            let mut command = Command::new(folder.join("suite"));
            command.arg(client.program);
            command
        }
        Language::Rust => {
            let mut command = Command::new(folder.join("debug/suite"));
            command.arg(client.program);
            command
        }
        Language::Java => {
            let mut command = Command::new("java");
            let paths = [
                folder.join("classes").display().to_string(),
                format!("{}/*", folder.join("jars").display()),
            ];
            // The optimising compiler only costs time in runs that are this short.
            command.args(["-XX:TieredStopAtLevel=1", "-cp"]).arg(paths.join(":")).arg(client.program);
            command
        }
    }
}

/// Copies the files of the folder `from`.
pub fn copied(from: &Path, to: &Path) -> Result<(), Missing> {
    let broken = |why: std::io::Error| Missing::Broken(format!("{}: {why}", to.display()));
    for entry in fs::read_dir(from).map_err(broken)? {
        let entry = entry.map_err(broken)?;
        fs::copy(entry.path(), to.join(entry.file_name())).map_err(broken)?;
    }
    Ok(())
}

/// A missing tool or an unreachable registry skips the client. A version that the registry
/// does not have is a failure, as it would otherwise go unnoticed.
fn fetched(command: &mut Command) -> Result<(), Missing> {
    done(command, FETCH_MAX).map_err(|ended| {
        if ended.is_unreachable() { Missing::Skipped(ended.why) } else { Missing::Broken(ended.why) }
    })
}

/// Runs a compiler.
pub fn built(command: &mut Command) -> Result<(), Missing> {
    done(command, BUILD_MAX).map_err(|ended| Missing::Broken(ended.why))
}

/// A program that failed.
struct Ended {
    why: String,
    /// Its output; empty if it is not installed or timed out.
    output: String,
}

/// Messages of pip, npm, go, cargo and mvn for an unreachable registry, and of python3 without pip for a new environment.
const UNREACHABLE: [&str; 16] = [
    "NewConnectionError",
    "ConnectTimeoutError",
    "NameResolutionError",
    "Temporary failure in name resolution",
    "Name or service not known",
    "ENOTFOUND",
    "EAI_AGAIN",
    "ECONNREFUSED",
    "ECONNRESET",
    "ETIMEDOUT",
    "dial tcp",
    "Could not resolve host",
    "Couldn't connect to server",
    "Could not transfer",
    "Unknown host",
    "ensurepip is not available",
];

impl Ended {
    fn is_unreachable(&self) -> bool {
        self.output.is_empty() || UNREACHABLE.iter().any(|words| self.output.contains(words))
    }
}

/// Distinguishes the tools' messages for a missing version from those for an unreachable registry.
pub fn only_unreachable_registries_are_skipped() -> Result<(), Failed> {
    let gone = [
        "ERROR: Could not find a version that satisfies the requirement redis==99.0 (from versions: 5.0.0, 8.1.0)\n\
         ERROR: No matching distribution found for redis==99.0",
        "npm error code ETARGET\nnpm error notarget No matching version found for ioredis@99.0.0.",
        "go: github.com/redis/go-redis/v9@v9.999.0: invalid version: unknown revision v9.999.0",
        "error: no matching package named `fred` found",
        "[ERROR] Could not find artifact redis.clients:jedis:jar:99.0.0 in central",
    ];
    let unreachable = [
        "",
        "WARNING: Retrying after connection broken by 'NewConnectionError(...: [Errno 111] Connection refused')'\n\
         ERROR: No matching distribution found for redis==8.1.0",
        "npm error code ECONNREFUSED\nnpm error FetchError: request to the registry failed",
        "go: module lookup: dial tcp: lookup: no such host",
        "error: failed to download from the registry\n[6] Could not resolve hostname (Could not resolve host: x)",
        "[ERROR] Could not transfer artifact redis.clients:jedis:pom:7.1.0 from/to central: Connection refused",
    ];
    for (texts, skipped) in [(&gone[..], false), (&unreachable[..], true)] {
        for output in texts {
            let ended = Ended { why: String::new(), output: (*output).to_owned() };
            if ended.is_unreachable() != skipped {
                return Err(format!("{output}: unreachable: {}", !skipped).into());
            }
        }
    }
    Ok(())
}

/// Runs `command`; the error has its last output.
fn done(command: &mut Command, timeout: Duration) -> Result<(), Ended> {
    let name = command.get_program().to_string_lossy().into_owned();
    let name = Path::new(&name).file_name().map_or(name.clone(), |name| name.to_string_lossy().into_owned());
    let ran = deadline::run(command.stdin(Stdio::null()), timeout).map_err(|why| match why.kind() {
        std::io::ErrorKind::NotFound => {
            Ended { why: format!("{name} is not installed"), output: String::new() }
        }
        _ => Ended { why: format!("{name}: {why}"), output: why.to_string() },
    })?;
    let output = if ran.stderr.trim().is_empty() { &ran.stdout } else { &ran.stderr };
    match ran.code {
        Some(0) => Ok(()),
        Some(code) => {
            let last = output.trim().lines().last().unwrap_or_default();
            let why = format!("{name} ended with {code}: {last}");
            // A failure without output is still a failure.
            Err(Ended { output: format!("{why}\n{}\n{}", ran.stdout, ran.stderr), why })
        }
        None => Err(Ended { why: format!("{name} did not end within {timeout:?}"), output: String::new() }),
    }
}
