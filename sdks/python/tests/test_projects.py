"""Bundles of projects with several files."""

import io
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import unittest
import zipfile
from pathlib import Path

from supervisor import run_program, startup

SDK = str(Path(__file__).resolve().parents[1] / "src")
TASKS = """
from airflow_handoff_sdk import task

@task("shop", "price")
def price():
    from shop import rates
    return rates.read_rate()
"""
RATES = """
import pkgutil
from tasks import price

def read_rate():
    return "first " + pkgutil.get_data("shop", "rate.txt").decode()
"""
#: Loads a bundle as a task process does, and calls the task once it has read a line.
START = """
import sys
from airflow_handoff_sdk.loading import load
load(sys.argv[1])
print("started", flush=True)
sys.stdin.readline()
from shop import rates
print(rates.read_rate())
"""
PRIVATE_FILES = (
    ".env",
    "shop/.env.local",
    ".git/config",
    "env/pyvenv.cfg",
    "env/lib.py",
    ".mypy_cache/a.json",
    ".idea/workspace.xml",
    "shop/.DS_Store",
    "tasks.py~",
    "shop/#rates.py#",
    "shop/.rates.py.swp",
)
CREDENTIALS = {
    "prod.env",
    "service-account.json",
    "a [b]/server.key",
    "id_rsa",
    ".dlt/secrets.toml",
    "x.tfstate",
}
ONE_MODULE = TASKS.replace("from shop import rates", "pass")
POOLS = """
import multiprocessing, os
from concurrent.futures import ProcessPoolExecutor
from airflow_handoff_sdk import task

def square(number):
    return number * number

@task("dag", "squares")
def squares():
    os.chdir("/")
    results = []
    for method in ("fork", "spawn", "forkserver"):
        with ProcessPoolExecutor(1, multiprocessing.get_context(method)) as pool:
            results.append(pool.submit(square, 3).result())
    return results
"""


class ProjectTest(unittest.TestCase):
    """Each test has a project, and a cache that starts empty."""

    def setUp(self):
        """Write the project."""
        self.root = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, self.root)
        self.project = self.root / "project"
        self.cache = self.root / "cache" / "airflow-handoff" / "python"
        self.env = {"PATH": os.environ["PATH"], "PYTHONPATH": SDK, "XDG_CACHE_HOME": str(self.root / "cache")}
        files = {"tasks.py": TASKS, "shop/__init__.py": "", "shop/rates.py": RATES, "shop/rate.txt": "1.5"}
        for name, text in files.items():
            self.write(name, text)

    def write(self, name, text):
        """Write a file of the project."""
        (self.project / name).parent.mkdir(parents=True, exist_ok=True)
        (self.project / name).write_text(text, encoding="utf-8")

    def pack(self, name, *options, code=0, tasks=""):
        """Pack the project into its folder ``bundles``, and return the bundle and the messages."""
        bundle = self.project / "bundles" / name
        command = [sys.executable, "-m", "airflow_handoff_sdk.pack", self.project / tasks, "-o", bundle]
        done = subprocess.run(
            [*command, *options], env=self.env, cwd=self.root, capture_output=True, text=True, check=False
        )
        self.assertEqual(done.returncode, code, done.stderr)
        return bundle, done.stderr

    def list_packed(self, *options, name="shop"):
        """Pack the project, and return its files in the bundle and the messages."""
        bundle, messages = self.pack(name, *options)
        with zipfile.ZipFile(bundle) as archive:
            return {name for name in archive.namelist() if not name.endswith("/")}, messages

    def start(self, bundle):
        """Start a process that has loaded the bundle."""
        command = [sys.executable, "-c", START, bundle]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        process = subprocess.Popen(command, env=self.env, cwd=self.root, text=True, **pipes)
        self.addCleanup(process.kill)
        return process

    def finish(self, process):
        """Return what the task returns."""
        return process.communicate("\n", timeout=60)[0].splitlines()[-1]

    def test_bundle_has_no_private_files_and_is_reproducible(self):
        """Packing again does not add the earlier bundles."""
        for name in (*PRIVATE_FILES, "generated.py"):
            self.write(name, "secret = 1")
        self.write(".gitignore", "generated.py\n.env\n")
        (self.project / "settings").symlink_to(".env")
        (self.project / "loop").symlink_to(".")
        for name in ("shop", "shop.pyz"):
            first = self.pack(name, "--include=generated.py")[0].read_bytes()
            bundle, messages = self.pack(name, "--include=generated.py")
            self.assertEqual(bundle.read_bytes(), first)
            names = set(zipfile.ZipFile(io.BytesIO(first)).namelist()) - {
                "__main__.py",
                "airflow-metadata.yaml",
            }
            expected = {"shop/", "shop/__init__.py", "shop/rates.py", "shop/rate.txt", "tasks.py"}
            self.assertEqual(names, expected | {".gitignore", "generated.py"})
            self.assertIn("left out: .env, .git/", messages)
            self.assertEqual(self.finish(self.start(bundle)), "first 1.5")

    def test_hidden_and_ignored_files_need_a_decision(self):
        """The printed options leave out exactly those, and the usual files of tools need none."""
        for name in (".github/workflows/ci.yml", "shop/.gitkeep", "shop.egg-info/PKG-INFO", "dags/shop.py"):
            self.write(name, "")
        self.write(".gitignore", "local.*\n/data/\n/dags/\n*.egg-info\n")
        public_files = {name: self.list_packed(name=name)[0] for name in ("shop", "shop.pyz")}
        self.assertNotIn("dags/shop.py", public_files["shop"] | public_files["shop.pyz"])
        private_files = {".tool/config", "shop/local.py", "shop/local.yaml", "data/a b/1.csv", "data/2.csv"}
        private_files |= {".github/local.yaml"}
        for name in private_files:
            self.write(name, "")
        for name, files in public_files.items():
            messages = self.pack(name, code=1)[1]
            excludes = shlex.split(re.findall(r"--exclude .*", messages)[0])
            expected = [".github/local.yaml", ".tool/", "data/", "shop/local.py", "shop/local.yaml"]
            self.assertEqual(excludes[1::2], expected)
            self.assertEqual(self.list_packed(*excludes, name=name)[0], files)
            includes = [option.replace("--exclude", "--include") for option in excludes]
            self.assertEqual(self.list_packed(*includes, name=name)[0], files | private_files)

    def test_rules_that_cannot_be_read_without_git_fail_the_build(self):
        """They can be those of a parent folder."""
        self.env["PATH"] = str(self.root)
        files = self.list_packed()[0]
        for folder in (self.root, self.project, self.project / "shop"):
            (folder / ".gitignore").write_text("*.csv")
            self.assertIn("install Git, or add --include .", self.pack("shop", code=1)[1])
            self.assertLessEqual(files, self.list_packed("--include", ".")[0])
            (folder / ".gitignore").unlink()

    def test_a_link_to_a_hidden_file_needs_a_decision(self):
        """Unlike a link to another file outside the project."""
        for name, target in (("notes.txt", ".notes"), ("rates.csv", "rates.csv")):
            (self.root / target).touch()
            (self.project / name).symlink_to(self.root / target)
        self.assertIn("add --exclude notes.txt\n", self.pack("shop", code=1)[1])

    def test_the_name_of_the_project_makes_no_file_a_credential(self):
        """A folder of that name inside the project does."""
        self.project = self.project.rename(self.root / "secrets")
        for name in ("rates.csv", "secrets/db"):
            self.write(name, "")
        self.assertEqual(self.list_packed()[0] & {"rates.csv", "secrets/db"}, {"rates.csv"})

    def test_links_stay_within_what_is_packed(self):
        """A link does not lead into a folder that is left out."""
        subprocess.run(["git", "init", "-q", self.project], check=True, env=self.env)
        for name in ("data/rates.csv", ".git/objects/a"):
            self.write(name, "")
        (self.project / "shop" / "data").symlink_to("../data")
        (self.project / "objects").symlink_to(".git/objects")
        bundle, _ = self.pack("shop")
        names = zipfile.ZipFile(io.BytesIO(bundle.read_bytes())).namelist()
        self.assertEqual(("shop/data/rates.csv" in names, "objects/a" in names), (True, False))

    def test_project_without_own_imports_is_one_file(self):
        """A data file that it names gets a warning."""
        self.write("tasks.py", TASKS.replace("from shop import rates", "open('shop/rate.txt')"))
        bundle, messages = self.pack("shop")
        self.assertEqual(bundle.read_bytes(), self.pack("file", tasks="tasks.py")[0].read_bytes())
        self.assertIn("lacks shop/rate.txt", messages)

    def test_ignored_credentials_need_their_exact_path(self):
        """Modules, certificates and data stay, and the printed options restore the rest."""
        kept = {"shop/secrets.py", "shop/credentials.py", "ca.pem", "server.crt", "zz.bin"}
        kept |= {f"data/{number}.csv" for number in range(12)}
        for name in (*CREDENTIALS, *kept, ".env", ".envs/prod"):
            self.write(name, "")
        self.write(".gitignore", "*")
        for name in ("shop", "shop.pyz"):
            files, messages = self.list_packed("--include=*", name=name)
            self.assertEqual(files & (CREDENTIALS | kept), kept)
            options = shlex.split(" ".join(re.findall(r"--include .*", messages)))
            self.assertEqual(self.list_packed("--include=*", *options, name=name)[0], files | CREDENTIALS)
            wildcards = [f"--include={pattern}" for pattern in ("*", ".env*", ".envs/*", ".dlt")]
            self.assertEqual(self.list_packed(*wildcards, name=name)[0], files)
        self.assertIn(".env", self.list_packed("--include=*", "--include=.env")[0])

    def test_credentials_are_found_behind_links_and_in_other_repositories(self):
        """Git's list for the project has neither."""
        self.write(".gitignore", "prod.env")
        self.write("config/prod.env", "")
        self.write("shop/.gitignore", "id_rsa")
        self.write("shop/id_rsa", "")
        subprocess.run(["git", "init", "-q", self.project / "shop"], check=True, env=self.env)
        (self.project / "settings").symlink_to("config/prod.env")
        (self.project / "linked").symlink_to("config")
        self.assertFalse(self.list_packed()[0] & {"settings", "linked/prod.env", "shop/id_rsa"})

    def test_credentials_are_left_out_with_or_without_git(self):
        """The key of a service account can have any name."""
        subprocess.run(["git", "init", "-q", self.root], check=True, env=self.env)
        other_files = self.list_packed()[0]
        key_header = "-----BEGIN " + "PRIVATE KEY-----"
        for name in ("service-account.json", ".kube/config", "credentials.yml", "prod.env.bak", "store.jks"):
            self.write(name, "{}")
        for name in (
            "secrets/db",
            "Credentials-prod.json.bak",
            "admin_accessKeys.csv",
            "secrets.prod.yaml",
            "db_password.txt",
            ".secrets.toml",
            ".config/gcloud/credentials.db",
        ):
            self.write(name, "{}")
        self.write("sign.asc", key_header.replace("PRIVATE KEY", "PGP PRIVATE KEY BLOCK"))
        self.write("shop-4f2a.json", f'{{"private_key": "{key_header}"}}')
        for path in (self.env["PATH"], str(self.root)):
            self.env["PATH"] = path
            files, messages = self.list_packed()
            self.assertEqual(files, other_files)
            self.assertIn("--include service-account.json", messages)
            self.assertIn("--include shop-4f2a.json", messages)
        self.assertEqual(self.list_packed("--include=shop-4f2a.json")[0], other_files | {"shop-4f2a.json"})

    def test_exclude_wins_over_all_but_an_exact_path(self):
        """A pattern without effect is reported, and the entry file is required."""
        before = self.list_packed()[0]
        for name in ("data/a.csv", "data/b.csv", "shop/c.log"):
            self.write(name, "")
        excludes = ["--exclude=./data/", "--exclude=*.log", "--exclude=dta"]
        files, messages = self.list_packed(*excludes, "--include=*.csv", "--include=data/b.csv")
        self.assertEqual(files, before | {"data/b.csv"})
        self.assertEqual(re.findall(r"(\S+) matches no file", messages), ["dta"])
        self.assertIn("matches tasks.py", self.pack("shop", "--exclude=*.py", code=1)[1])

    def test_one_module_gets_the_data_files_that_are_included(self):
        """The build names them, although the module does not."""
        self.write("tasks.py", ONE_MODULE)
        for name in ("checks/a.sql", "checks/b.sql", "checks/db.env", "README.md"):
            self.write(name, "")
        self.assertIn("add --include checks/ --include shop/\n", self.pack("shop")[1])
        files, messages = self.list_packed("--include", "checks/")
        self.assertEqual(files, {"tasks.py", "checks/a.sql", "checks/b.sql"})
        self.assertIn("--include checks/db.env", messages)

    def test_too_much_data_is_refused_with_its_folder(self):
        """The file is sparse."""
        self.write("data/raw/dump", "")
        os.truncate(self.project / "data/raw/dump", 5 * 2**30)
        for name in ("shop", "shop.pyz"):
            self.assertIn("The largest are data/raw/ (5,368,709,120 bytes)", self.pack(name, code=1)[1])
            self.pack(name, "--exclude=data")

    def test_pools_of_one_module_work_with_every_start_method(self):
        """No format of this bundle can be imported by its name, or needs the cache."""
        self.write("tasks.py", POOLS)
        self.write("__main__.py", POOLS)
        for name, tasks in (("shop", ""), ("shop.pyz", ""), ("my-shop.py", "tasks.py")):
            run = run_program(startup("squares"), program=self.pack(name, tasks=tasks)[0], env=self.env)
            self.assertEqual([message["value"] for message in run.of("SetXCom")], [[9, 9, 9]], run.stderr)
        self.assertFalse(self.cache.exists())

    def test_src_hides_the_standard_library_only_if_it_is_no_package(self):
        """Both ways to import its module work."""
        self.write("src/email.py", "SENDER = 'shop'")
        for imports in ("import smtplib\nfrom src.email import SENDER", "from email import SENDER"):
            self.write("tasks.py", imports + TASKS)
            self.assertEqual(self.finish(self.start(self.pack("shop")[0])), "first 1.5")

    def test_other_layouts_and_imports_are_packed(self):
        """The package is in src/, or is a link, and its name is computed."""
        self.write("tasks.py", TASKS.replace("from shop import rates", "rates = __import__('sh' + 'op')"))
        (self.project / "src").mkdir()
        (self.project / "shop").rename(self.project / "src" / "shop")
        self.assertEqual(self.finish(self.start(self.pack("shop")[0])), "first 1.5")
        (self.project / "src" / "shop").rename(self.root / "common")
        (self.project / "shop").symlink_to(self.root / "common")
        self.assertEqual(self.finish(self.start(self.pack("shop")[0])), "first 1.5")

    def test_task_keeps_its_code_when_the_bundle_is_replaced(self):
        """It is overwritten in place, as by cp."""
        for name in ("shop", "shop.pyz"):
            self.write("shop/rates.py", RATES)
            bundle = self.pack(name)[0]
            running = self.start(bundle)
            self.assertEqual(running.stdout.readline(), "started\n")
            self.write("shop/rates.py", RATES.replace("first", "another"))
            bundle.write_bytes(self.pack(f"new-{name}")[0].read_bytes())
            self.assertEqual(self.finish(self.start(bundle)), "another 1.5")
            self.assertEqual(self.finish(running), "first 1.5")

    def test_cache_keeps_only_the_versions_in_use(self):
        """A task can run for longer than an unused version is kept."""
        running = self.start(self.pack("shop")[0])
        running.stdout.readline()
        for rate in ("2", "3"):
            for index in self.cache.glob("*/index"):
                os.utime(index, (0, 0))
            self.write("shop/rate.txt", rate)
            self.assertEqual(self.finish(self.start(self.pack("shop")[0])), f"first {rate}")
        self.assertEqual(len(list(self.cache.iterdir())), 2)
        self.assertEqual(self.finish(running), "first 1.5")

    def test_concurrent_tasks_create_and_repair_the_cache(self):
        """A cleaner of temporary files removes single files."""
        bundle = self.pack("shop")[0]
        for _ in range(2):
            processes = [self.start(bundle) for _ in range(4)]
            self.assertEqual([self.finish(process) for process in processes], ["first 1.5"] * 4)
            (data_file,) = self.cache.glob("*/files/shop/rate.txt")
            data_file.unlink()

    def test_cache_of_other_users_is_not_used(self):
        """The temporary directory is used instead."""
        self.cache.mkdir(parents=True)
        self.cache.chmod(0o777)
        self.env["TMPDIR"] = str(self.root)
        self.assertEqual(self.finish(self.start(self.pack("shop")[0])), "first 1.5")
        self.assertEqual(list(self.cache.iterdir()), [])

    def test_failure_names_its_line_and_keeps_the_bundle(self):
        """There is no traceback."""
        self.write("tasks.py", "import shop.broken\n" + TASKS)
        for name in ("shop", "shop.pyz"):
            self.write("shop/broken.py", "")
            earlier = self.pack(name)[0].read_bytes()
            for source, cause in (("import absent", "ModuleNotFoundError"), ("def (", "SyntaxError")):
                self.write("shop/broken.py", f"\n{source}\n")
                bundle, messages = self.pack(name, code=1)
                (line,) = [line for line in messages.splitlines() if not line.startswith("left out")]
                self.assertIn(f"{self.project}/shop/broken.py:2: {cause}", line)
                self.assertEqual(bundle.read_bytes(), earlier)


if __name__ == "__main__":
    unittest.main()
