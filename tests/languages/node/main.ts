import { Bundle, TaskHandler, getClient, getContext } from "@apache-airflow/ts-sdk";

async function double() {
  const numbers = await getClient().getXCom<number[]>({ key: "return_value", taskId: "numbers" });
  console.log("doubling in node");
  return (numbers ?? []).map((n) => 2 * n);
}

async function flaky() {
  const { tryNumber } = getContext();
  if (tryNumber === 1) throw new Error("the first try never works");
  return tryNumber;
}

const bundle = new Bundle();
for (const dagId of ["language_node", "language_node_hosted"]) {
  bundle.register(new TaskHandler(dagId, "double", double));
  bundle.register(new TaskHandler(dagId, "flaky", flaky));
}
await bundle.serve();
