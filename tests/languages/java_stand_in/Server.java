package org.apache.airflow.sdk;

/** A stand-in for Airflow's SDK, with the signatures in its API reference. It runs one task without Airflow. */
public final class Server {
  public static Server create(String[] arguments) {
    return new Server();
  }

  public void serve(Bundle bundle) {
    System.out.print(bundle.name + ": ");
    try {
      bundle.task.getConstructor().newInstance().execute(new Context(), new Client());
    } catch (Exception error) {
      throw new IllegalStateException(error);
    }
  }
}
