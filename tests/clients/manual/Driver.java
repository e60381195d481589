import java.util.Scanner;

/** Writes and reads a key for each line of input, with the client of docs/application.md. See ../manual.rs. */
public final class Driver {
    public static void main(String[] arguments) {
        try (Scanner lines = new Scanner(System.in)) {
            while (lines.hasNextLine()) {
                String name = lines.nextLine().split(" ")[1];
                Store.KV.set(name, name);
                System.out.println(Store.KV.get(name));
            }
        }
    }
}
