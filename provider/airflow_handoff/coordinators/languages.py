"""Find and launch the bundles of each language. This module does not depend on Airflow."""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from airflow_handoff._utils.sdk_path import python_sdk_path
from airflow_handoff.coordinators.launch import CoordinatorMisconfigured, Launch
from airflow_handoff.exceptions import BundleError
from airflow_handoff.wire.limits import OLDEST_SCHEMA_VERSION, SCHEMA_VERSION

if TYPE_CHECKING:  # Imported lazily, because some runtimes do not use bundles.
    from airflow_handoff.bundles.index import BundleIndex, Catalogue
    from airflow_handoff.bundles.metadata import Bundle

#: The maximum number of invalid bundles to list in a task log.
MAX_LISTED_BUNDLES = 20


def coerce_to_tuple(value: object) -> tuple[Any, ...]:
    """
    Normalize a single value or an iterable to a tuple.

    This accepts any type, because errors in a coordinator's constructor do not reach the task log.
    """
    if value is None or value == "":
        return ()
    if isinstance(value, (str, bytes, os.PathLike, Mapping)) or not isinstance(value, Iterable):
        return (value,)
    return tuple(value)


class Language:
    """
    Find the bundle that contains a Dag and build its command. This class is thread-safe.

    :param bundles_root: One or more directories to search recursively.
    """

    #: The option name and bundle kind to use in messages.
    root_name = "bundles_root"
    kind = ""
    #: The attributes that must be a string or a sequence of strings.
    texts: tuple[str, ...] = ()

    @property
    def finds_itself(self) -> bool:
        """Whether the program is configured directly, without a bundle."""
        return False

    #: Whether programs in this language can bind task arguments even if their schema has none.
    takes_arguments = True

    def __init__(self, *, bundles_root: Any = ()) -> None:
        self.roots = tuple(Path(os.path.expanduser(str(root))) for root in coerce_to_tuple(bundles_root))

    def read_bundle(self, path: Path) -> Bundle | None:
        """
        Read a bundle, or return None if the file is not a bundle for this language.

        :raises BundleError: If the bundle is invalid.
        """
        raise NotImplementedError(f"{type(self).__name__} must implement read_bundle()")

    def command(self, bundle: Bundle) -> Sequence[str]:
        """Return the command that runs a bundle; ``--comm`` and ``--logs`` are appended to it."""
        raise NotImplementedError(f"{type(self).__name__} must implement command()")

    def index(self, roots: Sequence[Path] = ()) -> BundleIndex:
        """
        Return the bundle index, whose cache is shared by all processes of the current user.

        :param roots: Overrides the configured directories.
        :raises CoordinatorMisconfigured: If there are no directories to search.
        """
        from airflow_handoff.bundles.index import BundleIndex
        from airflow_handoff.bundles.readers import READERS

        roots = tuple(roots) or self.roots
        if not roots:
            raise CoordinatorMisconfigured(
                f"{type(self).__name__} has no {self.root_name}: set it to the directory that contains "
                "the bundles"
            )
        # Readers must not share a cache, so a subclass with a custom reader gets a separate one.
        reader = type(self).read_bundle
        is_builtin_reader = self.kind and reader.__module__.startswith("airflow_handoff.")
        if is_builtin_reader:
            return BundleIndex(roots, READERS[self.kind], self.kind)
        return BundleIndex(roots, self.read_bundle, f"{reader.__module__}.{reader.__qualname__}")

    def find(self, dag_id: str, task_id: str, roots: Sequence[Path] = ()) -> Launch:
        """
        Find the bundle that contains a Dag.

        :param roots: Overrides the configured directories.
        :raises BundleError: If there is not exactly one such bundle. The message lists any skipped bundles.
        """
        catalogue = self.index(roots).scan()
        bundle = catalogue.find(dag_id)
        notes = list(describe_skipped_bundles(catalogue))
        tasks = bundle.metadata.dags[dag_id].tasks
        if tasks and task_id not in tasks:
            notes.append(f"{bundle.path} declares {', '.join(tasks)} for this Dag, but not {task_id}")
        timeout = bundle.metadata.execution_timeout(dag_id, task_id)
        return replace(self.launch_of(bundle), execution_timeout=timeout, notes=notes, tasks=tasks or ())

    def _read_dag_file(self, path: Path) -> Bundle:
        catalogue = self.index([path]).scan()  # The cache avoids hashing the file for every task.
        for bundle in catalogue.bundles():
            return bundle
        reasons = [skipped.reason for skipped in (*catalogue.rejected, *catalogue.unreadable)]
        raise BundleError(str(path), "; ".join(reasons) or f"not a bundle for {type(self).__name__}")

    def _build_dag_file_launch(self, path: Path, root: Path, ti: Any = None) -> Launch:
        """Launch the file that defines a native Dag. Its manifest does not list Dags generated later."""
        bundle = self._read_dag_file(path)
        timeout = None
        if ti:
            timeout = bundle.metadata.execution_timeout(ti.dag_id, ti.task_id)
        return replace(self.launch_of(bundle), execution_timeout=timeout)

    def launch_of(self, bundle: Bundle) -> Launch:
        """Return the launch details for a bundle, independent of any task."""
        sdk_metadata = bundle.metadata.sdk
        sdk = " ".join(word for word in (sdk_metadata.language, sdk_metadata.version) if word)
        return Launch(
            command=self.command(bundle),
            schema_version=bundle.metadata.schema_version,
            newest_schema_version=sdk_metadata.newest_schema_version,
            what=f"{bundle.path} ({sdk})",
            sdk=sdk,
        )


def describe_skipped_bundles(catalogue: Catalogue) -> Iterable[str]:
    """Yield a log message for each invalid bundle or unreadable directory."""
    for skipped in catalogue.rejected[:MAX_LISTED_BUNDLES]:
        yield f"Not used: {skipped}"
    if len(catalogue.rejected) > MAX_LISTED_BUNDLES:
        yield f"Not used: {len(catalogue.rejected) - MAX_LISTED_BUNDLES} more bundles"
    for skipped in catalogue.unreadable[:MAX_LISTED_BUNDLES]:
        yield f"Not searched: {skipped}"


class Executables(Language):
    """
    Native binaries and executable scripts in the AFBNDL01 format.

    :param executables_root: One or more directories to search for bundles.
    """

    root_name = "executables_root"
    kind = "executable"

    def __init__(self, *, executables_root: Any = (), **options: Any) -> None:
        options.setdefault("bundles_root", executables_root)
        super().__init__(**options)

    def read_bundle(self, path: Path) -> Bundle | None:
        """Read an AFBNDL01 file and check its digests."""
        from airflow_handoff.bundles.readers import read_executable

        return read_executable(path)

    def command(self, bundle: Bundle) -> Sequence[str]:
        """Run the file itself."""
        return [str(bundle.path)]

    def launch_of(self, bundle: Bundle) -> Launch:
        """Return the launch details, adding Handoff's SDK to the path of a Python program."""
        from airflow_handoff.bundles.metadata import VerifiedBundle
        from airflow_handoff.bundles.readers import make_executable

        if isinstance(bundle, VerifiedBundle):
            make_executable(bundle.path)
        launch = super().launch_of(bundle)
        if bundle.metadata.sdk.language != "python":
            return launch
        return replace(launch, environment={"PYTHONPATH": str(python_sdk_path())})


class Jars(Language):
    """
    Java, Kotlin or Scala programs. All JARs that are found form one classpath.

    :param jars_root: One or more directories to search for JARs.
    :param java_executable: The Java executable, looked up on ``PATH``.
    :param jvm_args: Arguments to insert before the class name.
    :param main_class: The class to run. Defaults to the ``Main-Class`` in a JAR manifest.
    """

    root_name = "jars_root"
    kind = "jar"
    takes_arguments = False
    texts = ("java_executable", "jvm_args", "main_class")

    def __init__(
        self,
        *,
        jars_root: Any = (),
        java_executable: str = "java",
        jvm_args: Sequence[str] = (),
        main_class: str = "",
        **options: Any,
    ) -> None:
        self.java_executable = java_executable
        self.jvm_args = coerce_to_tuple(jvm_args)
        self.main_class = main_class
        options.setdefault("bundles_root", jars_root)
        super().__init__(**options)

    def read_bundle(self, path: Path) -> Bundle | None:
        """Read a jar's manifest."""
        from airflow_handoff.bundles.readers import read_jar_file

        return read_jar_file(path)

    def command(self, bundle: Bundle) -> Sequence[str]:
        """Run one jar by itself."""
        return self._build_java_command([bundle.path], self.main_class or bundle.metadata.main_class or "")

    def find(self, dag_id: str, task_id: str, roots: Sequence[Path] = ()) -> Launch:
        """Combine all JARs into one classpath, because JARs do not declare their Dags."""
        from airflow_handoff.bundles.jar import assemble_java_program

        catalogue = self.index(roots).scan()
        program = assemble_java_program(catalogue.bundles(), self.main_class, tuple(roots) or self.roots)
        return Launch(
            command=self._build_java_command(program.classpath, program.main_class),
            schema_version=program.schema_version,
            what=f"{program.main_class} with {len(program.classpath)} jars",
            notes=list(describe_skipped_bundles(catalogue)),
        )

    def _build_java_command(self, classpath: Sequence[Path], main_class: str) -> list[str]:
        classpath_argument = os.pathsep.join(map(str, classpath))
        return [self.java_executable, "-classpath", classpath_argument, *self.jvm_args, main_class]


class NodeBundles(Language):
    """
    JavaScript and TypeScript programs, in either version of the Node.js bundle format.

    :param bundles_root: One or more directories to search for bundles.
    :param node_executable: The Node.js executable, looked up on ``PATH``.
    :param node_args: Arguments to insert before the bundle path.
    """

    kind = "node"
    texts = ("node_executable", "node_args")

    def __init__(
        self,
        *,
        bundles_root: Any = (),
        node_executable: str = "node",
        node_args: Sequence[str] = (),
        **options: Any,
    ) -> None:
        self.node_executable = node_executable
        self.node_args = coerce_to_tuple(node_args)
        super().__init__(bundles_root=bundles_root, **options)

    def read_bundle(self, path: Path) -> Bundle | None:
        """Read a ``.mjs`` bundle and verify its digests, if any."""
        from airflow_handoff.bundles.readers import read_node_bundle

        return read_node_bundle(path)

    def command(self, bundle: Bundle) -> Sequence[str]:
        """Run Node on the bundle."""
        return [self.node_executable, *self.node_args, str(bundle.path)]


class PythonPrograms(Language):
    """
    Python programs that use Handoff's SDK in a separate interpreter (Python 3.8 or later).

    :param python_executable: The interpreter, looked up on ``PATH``.
    :param bundles_root: One or more directories to search for bundles.
    :param module: An importable module or a file to run instead of a bundle.
    :param python_args: Arguments to insert before ``-m airflow_handoff_sdk.run``.
    :param env: Environment variables for the program. ``PYTHONPATH`` is appended to the SDK's directory.
    """

    kind = "python"
    texts = ("python_executable", "module", "python_args")

    def __init__(
        self,
        *,
        python_executable: str = "python3",
        bundles_root: Any = (),
        module: str = "",
        python_args: Sequence[str] = (),
        env: Any = None,
        **options: Any,
    ) -> None:
        self.python_executable = python_executable
        self.module = module
        self.python_args = coerce_to_tuple(python_args)
        self._extra_python_path: str | None = None
        if isinstance(env, Mapping):
            env = dict(env)
            if isinstance(env.get("PYTHONPATH"), str):
                self._extra_python_path = env.pop("PYTHONPATH")
        if env:
            options["env"] = env
        super().__init__(bundles_root=bundles_root, **options)

    def read_bundle(self, path: Path) -> Bundle | None:
        """Read a script, an archive or an AFBNDL01 file of the Python SDK."""
        from airflow_handoff.bundles.readers import read_python_bundle

        return read_python_bundle(path)

    def command(self, bundle: Bundle) -> Sequence[str]:
        """Run the SDK on the bundle."""
        return self._build_python_command(str(bundle.path))

    @property
    def finds_itself(self) -> bool:
        """Whether ``module`` is set."""
        return bool(self.module)

    def find(self, dag_id: str, task_id: str, roots: Sequence[Path] = ()) -> Launch:
        """Return the launch details for ``module`` if it is set, otherwise for the Dag's bundle."""
        if self.module and self.roots:
            raise CoordinatorMisconfigured("module and bundles_root are mutually exclusive")
        if self.module:
            launch = Launch(
                command=self._build_python_command(self.module),
                schema_version=OLDEST_SCHEMA_VERSION,
                newest_schema_version=SCHEMA_VERSION,
                what=f"module {self.module}",
            )
        else:
            launch = super().find(dag_id, task_id, roots)
        return self._add_sdk_to_path(launch)

    def _build_dag_file_launch(self, path: Path, root: Path, ti: Any = None) -> Launch:
        if self.module:
            return self.find(ti.dag_id, ti.task_id)
        return self._add_sdk_to_path(super()._build_dag_file_launch(path, root, ti))

    def _add_sdk_to_path(self, launch: Launch) -> Launch:
        path = str(python_sdk_path())
        if self._extra_python_path:
            path += os.pathsep + self._extra_python_path
        return replace(launch, environment={**launch.environment, "PYTHONPATH": path})

    def _build_python_command(self, target: str) -> list[str]:
        return [self.python_executable, *self.python_args, "-m", "airflow_handoff_sdk.run", target]
