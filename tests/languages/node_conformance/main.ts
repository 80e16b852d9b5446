import { ConnectionNotFoundError, Dag, DagRegistry, serveDags, type TaskHandlerArgs } from "apache-airflow-ts-sdk";

// The conformance target for the published SDK. It omits the tasks that the SDK has no API for.
const dag = new Dag("conformance");
const none = (value: string | null | undefined) => value ?? null;
console.info("loading");

dag.task("succeed", async () => undefined);
dag.task("fail", async () => {
  throw new Error("broken on purpose");
});
dag.task("identity", async ({ ctx }: TaskHandlerArgs) => [ctx.dagId, ctx.taskId, ctx.runId, ctx.tryNumber, ctx.mapIndex]);
dag.task("xcom_roundtrip", async ({ client }: TaskHandlerArgs) => {
  const value = await client.getXCom<any>({ key: "return_value", taskId: "upstream" });
  if (value === null) return undefined;
  await client.setXCom({ key: "copy", value });
  return value;
});
dag.task("xcom_key", async ({ client }: TaskHandlerArgs) => client.getXCom({ key: "part", taskId: "upstream" }));
dag.task("xcom_instance", async ({ client }: TaskHandlerArgs) =>
  client.getXCom({ key: "return_value", taskId: "mapped", mapIndex: 2 }),
);
dag.task("return_list", async () => [1, 2, 3]);
dag.task("return_number", async () => 5);
dag.task("variable_default", async ({ client }: TaskHandlerArgs) => (await client.getVariable("missing")) ?? "none");
dag.task("variable_get", async ({ client }: TaskHandlerArgs) => client.getVariableOrThrow("source"));
dag.task("variable_two", async ({ client }: TaskHandlerArgs) => [
  await client.getVariableOrThrow("first"),
  await client.getVariableOrThrow("second"),
]);
dag.task("parallel", async ({ client }: TaskHandlerArgs) =>
  Promise.all([0, 1, 2, 3].map((n) => client.getVariableOrThrow(`v${n}`))),
);
dag.task("connection", async ({ client }: TaskHandlerArgs) => {
  const db = await client.getConnectionOrThrow("db");
  return [db.type, none(db.host), none(db.login), none(db.password), db.port ?? null, none(db.schema)];
});
dag.task("connection_missing", async ({ client }: TaskHandlerArgs) => {
  try {
    return (await client.getConnectionOrThrow("missing")).type;
  } catch (error) {
    if (error instanceof ConnectionNotFoundError) return "none";
    throw error;
  }
});
dag.task("log_levels", async () => {
  console.debug("debug");
  console.info("info");
  console.warn("warning");
  console.error("error");
});
dag.task("log_fields", async () => console.info("fields"));
dag.task("log_text", async () => {
  console.info("Grüße, 世界 🚀");
  console.info("two\nlines");
});
dag.task("log_order", async () => {
  for (let n = 0; n < 500; n++) console.info(`record ${n}`);
});
dag.task("log_long", async () => console.info("x".repeat(200_000)));
dag.task("log_output", async () => {
  process.stdout.write("to stdout\n");
  process.stderr.write("to stderr\n");
});
dag.task("sleep", async ({ client }: TaskHandlerArgs) => {
  await client.getVariable("ready");
  await new Promise((done) => setTimeout(done, 60_000));
});

await serveDags(new DagRegistry(dag));
