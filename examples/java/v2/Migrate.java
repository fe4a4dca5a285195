import java.io.IOException;
import java.math.BigDecimal;
import java.nio.file.Files;
import java.nio.file.Path;

/** The migration ("up") converts the stored prices from euros to cents. The rollback ("down") converts them back. */
public class Migrate {
  public static void main(String[] args) throws IOException {
    var isUp = args[0].equals("up");
    var from = Path.of(System.getenv("UPSTART_OLD_STATE"), isUp ? "euros" : "cents");
    var to = Path.of(System.getenv("UPSTART_NEW_STATE"), isUp ? "cents" : "euros");
    Files.createDirectories(to);
    // The peer syncs the new state before it commits the upgrade.
    try (var files = Files.newDirectoryStream(from)) {
      for (var file : files) {
        var price = new BigDecimal(Files.readString(file)).movePointRight(isUp ? 2 : -2);
        Files.writeString(to.resolve(file.getFileName()), price.toPlainString());
      }
    }
  }
}
