// The Java client of the failover benchmark. requester.py describes the interface.
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.HttpURLConnection;
import java.net.URI;
import java.util.Arrays;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;

public class Requester {
    static String fetch(String name, int timeoutMs) throws IOException {
        var connection = (HttpURLConnection) URI.create("http://" + name + "/").toURL().openConnection();
        connection.setConnectTimeout(timeoutMs);
        connection.setReadTimeout(timeoutMs);
        connection.setRequestProperty("Connection", "close");
        try (var body = connection.getInputStream()) {
            return new String(body.readAllBytes()).strip();
        }
    }

    static void request(String label, String name, int timeoutMs) {
        long start = System.currentTimeMillis();
        String response;
        try {
            response = fetch(name, timeoutMs);
        } catch (IOException error) {
            response = error.getClass().getSimpleName();
        }
        System.out.println(label + " " + start + " " + (System.currentTimeMillis() - start) + " " + response);
    }

    public static void main(String[] args) throws IOException {
        int timeoutMs = Integer.parseInt(args[0]);
        var input = new BufferedReader(new InputStreamReader(System.in));
        var timer = Executors.newSingleThreadScheduledExecutor();
        var pool = Executors.newCachedThreadPool();
        System.out.println("ready");
        input.readLine();
        for (String stream : Arrays.copyOfRange(args, 1, args.length)) {
            String[] fields = stream.split(",");
            Runnable task = () -> request(fields[0], fields[3], timeoutMs);
            timer.scheduleAtFixedRate(() -> pool.execute(task), 0, Long.parseLong(fields[1]), TimeUnit.MILLISECONDS);
        }
        input.readLine();
        timer.shutdown();
        pool.shutdown();
    }
}
