// The Java client of connection_counter.py, which describes the protocol.
public class Connect {
    public static void main(String[] args) {
        for (var input = new java.util.Scanner(System.in); input.hasNext();) {
            String name = input.next();
            int connected = 0;
            for (int count = input.nextInt(); count > 0; count--) {
                try (var socket = new java.net.Socket(name, 80)) {
                    connected++;
                } catch (java.io.IOException error) {
                    // The test derives the number of failures.
                }
            }
            System.out.println(connected);
        }
    }
}
