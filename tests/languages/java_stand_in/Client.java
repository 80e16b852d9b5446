package org.apache.airflow.sdk;

/** Has the input of the guide's Dag, and prints the result. */
public final class Client {
  public Object getXCom(String taskId) {
    return taskId.equals("values") ? java.util.List.of(1L, 2L, 3L) : null;
  }

  public void setXCom(Object value) {
    System.out.println(value);
  }
}
