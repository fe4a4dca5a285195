import static java.nio.charset.StandardCharsets.UTF_8;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.channels.FileChannel;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;

/** Version 1 of a price list. GET and PUT on /prices/ARTICLE use euros, such as "1.50". */
public class Prices {
  static final String PRICE = "[0-9]{1,7}\\.[0-9]{2}";
  static final Path DATA = Path.of(System.getenv("UPSTART_STATE"), "euros");

  public static void main(String[] args) throws IOException {
    Files.createDirectories(DATA);
    sync(DATA.getParent());
    var server = HttpServer.create(new InetSocketAddress("127.0.0.1", Integer.parseInt(System.getenv("PORT"))), 0);
    server.createContext("/health", exchange -> respond(exchange, 200, "ok"));
    server.createContext("/prices/", Prices::handle);
    // The default executor handles one request at a time, so the files need no locks.
    server.start();
  }

  static void handle(HttpExchange exchange) throws IOException {
    var article = exchange.getRequestURI().getPath().substring("/prices/".length());
    if (!article.matches("[a-z]{1,64}")) {
      respond(exchange, 400, "an article name must consist of 1 to 64 lower-case letters");
      return;
    }
    var file = DATA.resolve(article);
    switch (exchange.getRequestMethod()) {
      case "GET" -> {
        if (Files.exists(file)) respond(exchange, 200, Files.readString(file));
        else respond(exchange, 404, "there is no such article");
      }
      case "PUT" -> {
        var price = new String(exchange.getRequestBody().readNBytes(32), UTF_8);
        if (price.matches(PRICE)) {
          store(file, price);
          respond(exchange, 200, price);
        } else respond(exchange, 400, "the price must be in euros, such as 1.50");
      }
      default -> respond(exchange, 405, "use GET or PUT");
    }
  }

  /** Replaces the file atomically and syncs it, because an acknowledged write must survive a crash. */
  static void store(Path file, String price) throws IOException {
    var temporary = DATA.resolveSibling("price.tmp");
    Files.writeString(temporary, price);
    sync(temporary);
    Files.move(temporary, file, StandardCopyOption.ATOMIC_MOVE);
    sync(DATA);
  }

  static void sync(Path path) throws IOException {
    try (var channel = FileChannel.open(path)) {
      channel.force(true);
    }
  }

  static void respond(HttpExchange exchange, int status, String text) throws IOException {
    var body = text.getBytes(UTF_8);
    exchange.sendResponseHeaders(status, body.length);
    try (var out = exchange.getResponseBody()) {
      out.write(body);
    }
  }
}
