import { Bundle, ConnectionNotFoundError, Dag, TaskHandler, getClient, getContext } from "@apache-airflow/ts-sdk";
import { approval } from "@apache-airflow/ts-sdk/hitl";

// The conformance target for the published SDK. It omits the tasks that the SDK has no API for.
const bundle = new Bundle();
const handle = (taskId: string, run: (args: any) => unknown) => bundle.register(new TaskHandler("conformance", taskId, run));
const none = (value: string | null | undefined) => value ?? null;
console.info("loading");

handle("succeed", async () => undefined);
handle("fail", async () => {
  throw new Error("broken on purpose");
});
handle("identity", async () => {
  const ctx = getContext();
  return [ctx.dagId, ctx.taskId, ctx.runId, ctx.tryNumber, ctx.mapIndex];
});
handle("xcom_roundtrip", async () => {
  const value = await getClient().getXCom<any>({ key: "return_value", taskId: "upstream" });
  if (value === null) return undefined;
  await getClient().setXCom({ key: "copy", value });
  return value;
});
handle("xcom_key", async () => getClient().getXCom({ key: "part", taskId: "upstream" }));
handle("xcom_instance", async () =>
  getClient().getXCom({ key: "return_value", taskId: "mapped", mapIndex: 2 }),
);
handle("return_list", async () => [1, 2, 3]);
handle("return_number", async () => 5);
handle("variable_default", async () => (await getClient().getVariable("missing")) ?? "none");
handle("variable_get", async () => getClient().getVariableOrThrow("source"));
handle("variable_two", async () => [
  await getClient().getVariableOrThrow("first"),
  await getClient().getVariableOrThrow("second"),
]);
handle("parallel", async () =>
  Promise.all([0, 1, 2, 3].map((n) => getClient().getVariableOrThrow(`v${n}`))),
);
handle("connection", async () => {
  const db = await getClient().getConnectionOrThrow("db");
  return [db.type, none(db.host), none(db.login), none(db.password), db.port ?? null, none(db.schema)];
});
handle("connection_missing", async () => {
  try {
    return (await getClient().getConnectionOrThrow("missing")).type;
  } catch (error) {
    if (error instanceof ConnectionNotFoundError) return "none";
    throw error;
  }
});
handle("log_levels", async () => {
  console.debug("debug");
  console.info("info");
  console.warn("warning");
  console.error("error");
});
handle("log_fields", async () => console.info("fields"));
handle("log_text", async () => {
  console.info("Grüße, 世界 🚀");
  console.info("two\nlines");
});
handle("log_order", async () => {
  for (let n = 0; n < 500; n++) console.info(`record ${n}`);
});
handle("log_long", async () => console.info("x".repeat(200_000)));
handle("log_output", async () => {
  process.stdout.write("to stdout\n");
  process.stderr.write("to stderr\n");
});
handle("sleep", async () => {
  await getClient().getVariable("ready");
  await new Promise((done) => setTimeout(done, 60_000));
});
handle("variable_roundtrip", async () => {
  await getClient().setVariable("target", await getClient().getVariableOrThrow("source"));
  const copy = await getClient().getVariableOrThrow("target");
  await getClient().deleteVariable("source");
  return copy;
});
handle("task_store", async () => {
  const store = getClient().taskStateStore;
  const cursor = ((await store.get<number>("cursor")) ?? 0) + 1;
  await store.set("cursor", cursor);
  await store.set("gone", true);
  await store.delete("gone");
  return cursor;
});
handle("task_store_get", async () => (await getClient().taskStateStore.get("cursor")) ?? "none");
handle("task_store_clear", async () => getClient().taskStateStore.clear());
handle("arguments", async ({ name, count, ratio = 0.5 }) => [name, count, ratio]);

// The SDK has no params, mapping or assets, so these Dags have plain tasks in their place.
const dag = new Dag("conformance_dag", { schedule: "@daily", startDate: new Date("2026-01-01T00:00:00Z"), tags: ["kit"] });
const extract = dag.task("extract", async () => [1, 2, 3], { retries: 2, pool: "kit" })();
const scale = dag.task("scale", async ({ rows, factor }: { rows: number[]; factor: number }) => rows.map((row) => row * factor));
const sum = dag.task("total", async ({ rows }: { rows: number[] }) => rows.reduce((a, b) => a + b, 0));
const total = sum({ rows: scale({ rows: extract, factor: 2 }) });
const large = dag.task("large", async () => undefined)();
const small = dag.task("small", async () => undefined)();
const isLarge = async () => ((await getClient().getXCom<number>({ key: "return_value", taskId: "total" })) ?? 0) > 5;
const choose = dag.if(isLarge, undefined, { taskId: "choose" }).after(total);
choose.then(large).else(small);
dag.taskGroup("end").task("close", async () => undefined)().after(large);
bundle.register(dag);

const assets = new Dag("conformance_assets");
const numbers = assets.task("read", async () => [5, 6, 7])();
assets.task("pair", async ({ number }: { number: number[] }) => number)({ number: numbers });
bundle.register(assets);

const thirdId = process.env.CONFORMANCE_DAG;
if (thirdId) {
  const third = new Dag(thirdId);
  const approve = third.task("approve", approval({ subject: "Approve?" }))();
  const [a, b, c] = ["a", "b", "c"].map((id) => third.task(id, async () => undefined)());
  third.switch(async () => b, undefined, { taskId: "route" }).after(approve).case(a).case(b).case(c);
  bundle.register(third);
}

await bundle.serve();
