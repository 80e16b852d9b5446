import java.io.ByteArrayOutputStream;
import java.io.DataInputStream;
import java.io.DataOutputStream;
import java.io.IOException;
import java.io.OutputStream;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/**
 * A program that behaves on the wire as Airflow's Java SDK does. It sends no mapped_length and no retry_reason,
 * ignores xcom_keys_to_clear, computes the expiry of task state from a setting, and logs an exception as a field.
 */
public final class Main {
  private final DataInputStream in;
  private final OutputStream out;
  private final OutputStream logs;
  private long next = 1;
  private Map<?, ?> ti;
  private Map<?, ?> context;

  private Main(Socket comm, Socket logs) throws IOException {
    this.in = new DataInputStream(new java.io.BufferedInputStream(comm.getInputStream()));
    this.out = comm.getOutputStream();
    this.logs = logs.getOutputStream();
  }

  public static void main(String[] arguments) throws Exception {
    Socket comm = null, logs = null;
    for (String argument : arguments) {
      if (argument.startsWith("--comm=")) comm = connect(argument.substring(7));
      if (argument.startsWith("--logs=")) logs = connect(argument.substring(7));
    }
    new Main(comm, logs).run();
  }

  private static Socket connect(String address) throws IOException {
    int colon = address.lastIndexOf(':');
    Socket socket = new Socket(address.substring(0, colon), Integer.parseInt(address.substring(colon + 1)));
    socket.setTcpNoDelay(true);
    return socket;
  }

  private void run() throws IOException {
    Map<?, ?> details = (Map<?, ?>) frame().get(1);
    ti = (Map<?, ?>) details.get("ti");
    context = (Map<?, ?>) details.get("ti_context");
    System.err.println("[main] INFO org.example.Main - printed by the JVM");
    try {
      setXCom("return_value", runTask());
    } catch (RuntimeException error) {
      log("error", "Error executing task", ",\"error\":\"" + error + "\"");
      if (Boolean.TRUE.equals(context.get("should_retry"))) {
        ask("RetryTask", Map.of("state", "up_for_retry", "end_date", Instant.now().toString()));
      } else {
        ask("TaskState", Map.of("state", "failed", "end_date", Instant.now().toString()));
      }
      return;
    }
    ask(
        "SucceedTask",
        Map.of(
            "state", "success",
            "end_date", Instant.now().toString(),
            "task_outlets", List.of(),
            "outlet_events", List.of()));
  }

  private Object runTask() throws IOException {
    String taskId = (String) ti.get("task_id");
    boolean isFirstTry = (Long) ti.get("try_number") == 1;
    switch (taskId) {
      case "double":
        log("info", "doubling in java", "");
        return multiply(getXCom("numbers", "return_value"), 2);
      case "scale":
        return multiply(getArgument(0), (Long) getArgument(1));
      case "flaky":
        if (isFirstTry) throw new IllegalStateException("the first try never works");
        return ti.get("try_number");
      case "resume":
        if (isFirstTry) {
          setXCom("progress", 7L);
          setState("cursor", 7L);
          throw new IllegalStateException("the first try stops halfway");
        }
        Object cursor = getValue("GetTaskStateStore", Map.of("ti_id", ti.get("id"), "key", "cursor"));
        return Arrays.asList(cursor, getXCom(taskId, "progress"));
      default:
        throw new IllegalArgumentException("unknown task " + taskId);
    }
  }

  private static List<Object> multiply(Object numbers, long factor) {
    List<Object> products = new ArrayList<>();
    for (Object number : (List<?>) numbers) products.add(factor * (Long) number);
    return products;
  }

  private Object getArgument(int position) throws IOException {
    Map<?, ?> binding = (Map<?, ?>) ((List<?>) context.get("arg_bindings")).get(position);
    if ("xcom".equals(binding.get("kind"))) return getXCom((String) binding.get("task_id"), "return_value");
    return binding.get("value");
  }

  private Map<String, Object> buildXComKey(Object taskId, String key) {
    return new LinkedHashMap<>(
        Map.of("dag_id", ti.get("dag_id"), "run_id", ti.get("run_id"), "task_id", taskId, "key", key));
  }

  private Object getXCom(String taskId, String key) throws IOException {
    return getValue("GetXCom", buildXComKey(taskId, key));
  }

  private void setXCom(String key, Object value) throws IOException {
    Map<String, Object> fields = buildXComKey(ti.get("task_id"), key);
    fields.put("map_index", ti.get("map_index"));
    fields.put("value", value);
    ask("SetXCom", fields);
  }

  private void setState(String key, Object value) throws IOException {
    long days = Long.parseLong(System.getenv("AIRFLOW__STATE_STORE__DEFAULT_RETENTION_DAYS"));
    String expiry = Instant.now().plus(Duration.ofDays(days)).toString();
    ask("SetTaskStateStore", Map.of("ti_id", ti.get("id"), "key", key, "value", value, "expires_at", expiry));
  }

  private Object getValue(String type, Map<String, Object> fields) throws IOException {
    return ((Map<?, ?>) ask(type, fields).get(1)).get("value");
  }

  private void log(String level, String event, String fields) throws IOException {
    String line = "{\"event\":\"" + event + "\",\"level\":\"" + level + "\",\"logger\":\"org.example\"" + fields + "}\n";
    logs.write(line.getBytes(StandardCharsets.UTF_8));
  }

  private List<?> ask(String type, Map<String, Object> fields) throws IOException {
    Map<String, Object> body = new LinkedHashMap<>(fields);
    body.put("type", type);
    ByteArrayOutputStream content = new ByteArrayOutputStream();
    write(new DataOutputStream(content), List.of(next++, body));
    DataOutputStream whole = new DataOutputStream(out);
    whole.writeInt(content.size());
    content.writeTo(whole);
    whole.flush();
    List<?> answer = frame();
    if (answer.size() > 2 && answer.get(2) != null) throw new IOException(type + ": " + answer.get(2));
    return answer;
  }

  private List<?> frame() throws IOException {
    in.readInt();
    return (List<?>) read();
  }

  private static void write(DataOutputStream to, Object value) throws IOException {
    if (value == null) {
      to.writeByte(0xc0);
    } else if (value instanceof Long number) {
      to.writeByte(0xd3);
      to.writeLong(number);
    } else if (value instanceof String text) {
      byte[] bytes = text.getBytes(StandardCharsets.UTF_8);
      to.writeByte(0xdb);
      to.writeInt(bytes.length);
      to.write(bytes);
    } else if (value instanceof List<?> list) {
      to.writeByte(0xdd);
      to.writeInt(list.size());
      for (Object item : list) write(to, item);
    } else if (value instanceof Map<?, ?> map) {
      to.writeByte(0xdf);
      to.writeInt(map.size());
      for (Map.Entry<?, ?> entry : map.entrySet()) {
        write(to, entry.getKey());
        write(to, entry.getValue());
      }
    } else {
      throw new IOException("cannot write " + value.getClass());
    }
  }

  private Object read() throws IOException {
    int tag = in.readUnsignedByte();
    if (tag < 0x80) return (long) tag;
    if (tag < 0x90) return map(tag & 15);
    if (tag < 0xa0) return list(tag & 15);
    if (tag < 0xc0) return text(tag & 31);
    if (tag >= 0xe0) return (long) (byte) tag;
    return switch (tag) {
      case 0xc0 -> null;
      case 0xc2 -> false;
      case 0xc3 -> true;
      case 0xc7 -> extension(in.readUnsignedByte());
      case 0xca -> (double) in.readFloat();
      case 0xcb -> in.readDouble();
      case 0xcc -> (long) in.readUnsignedByte();
      case 0xcd -> (long) in.readUnsignedShort();
      case 0xce -> in.readInt() & 0xffffffffL;
      case 0xcf, 0xd3 -> in.readLong();
      case 0xd0 -> (long) in.readByte();
      case 0xd1 -> (long) in.readShort();
      case 0xd2 -> (long) in.readInt();
      case 0xd6 -> extension(4);
      case 0xd7 -> extension(8);
      case 0xd9 -> text(in.readUnsignedByte());
      case 0xda -> text(in.readUnsignedShort());
      case 0xdb -> text(in.readInt());
      case 0xdc -> list(in.readUnsignedShort());
      case 0xdd -> list(in.readInt());
      case 0xde -> map(in.readUnsignedShort());
      case 0xdf -> map(in.readInt());
      default -> throw new IOException("unexpected tag " + tag);
    };
  }

  private Object extension(int length) throws IOException {
    in.readByte();
    in.skipBytes(length);
    return "a time";
  }

  private String text(int length) throws IOException {
    byte[] bytes = new byte[length];
    in.readFully(bytes);
    return new String(bytes, StandardCharsets.UTF_8);
  }

  private List<Object> list(int length) throws IOException {
    List<Object> found = new ArrayList<>();
    for (int i = 0; i < length; i++) found.add(read());
    return found;
  }

  private Map<Object, Object> map(int length) throws IOException {
    Map<Object, Object> found = new LinkedHashMap<>();
    for (int i = 0; i < length; i++) found.put(read(), read());
    return found;
  }
}
