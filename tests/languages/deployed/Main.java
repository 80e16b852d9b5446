import java.util.ArrayList;
import java.util.List;

/** Stands in for the Java SDK by passing its arguments to another program. */
public final class Main {
  public static void main(String[] arguments) throws Exception {
    List<String> command = new ArrayList<>(List.of(System.getProperty("program")));
    command.addAll(List.of(arguments));
    System.exit(new ProcessBuilder(command).inheritIO().start().waitFor());
  }
}
