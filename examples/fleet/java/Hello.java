import com.sun.net.httpserver.HttpServer;
import java.net.InetSocketAddress;

/** An ordinary server. A jar is deployed in the same way: java -jar app.jar --server.port=$PORT. */
public class Hello {
    public static void main(String[] arguments) throws Exception {
        var address = new InetSocketAddress(System.getenv("HOST"), Integer.parseInt(System.getenv("PORT")));
        var server = HttpServer.create(address, 0);
        server.createContext("/", exchange -> {
            byte[] body = ("Hello from " + System.getenv("INSTANCE") + "\n").getBytes();
            exchange.sendResponseHeaders(200, body.length);
            exchange.getResponseBody().write(body);
            exchange.close();
        });
        server.start();
        System.out.println("listening on " + address);
    }
}
