import java.time.Duration;
import java.util.concurrent.locks.LockSupport;
import java.util.function.IntFunction;

/** The loop of a counting client. See python/counting_test.py. */
final class Loop {
    private Loop() {}

    /** Starts a thread that prints the line of each turn, and each error that differs from the last one. */
    static void start(String name, IntFunction<String> line) {
        new Thread(() -> {
            String reported = "";
            for (int turn = 0; true; turn++) {
                try {
                    System.out.println(line.apply(turn));
                } catch (RuntimeException error) {
                    if (!reported.equals(error.toString())) {
                        reported = error.toString();
                        System.err.println(name + ": " + reported);
                    }
                }
                LockSupport.parkNanos(Duration.ofMillis(10).toNanos());
            }
        }).start();
    }
}
