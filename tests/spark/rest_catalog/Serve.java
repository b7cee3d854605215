import java.net.InetSocketAddress;
import java.util.Map;
import org.apache.hadoop.conf.Configuration;
import org.apache.iceberg.CatalogUtil;
import org.apache.iceberg.rest.RESTCatalogAdapter;
import org.apache.iceberg.rest.RESTCatalogServlet;
import org.eclipse.jetty.ee10.servlet.ServletContextHandler;
import org.eclipse.jetty.server.Server;

/** Serves Iceberg's REST catalog from a directory. Arguments: host, port, directory. Its own launcher binds every address. */
public class Serve {
  public static void main(String[] arguments) throws Exception {
    var properties =
        Map.of(
            "type", "jdbc",
            "uri", "jdbc:sqlite:" + arguments[2] + "/catalog.db",
            "warehouse", "file://" + arguments[2] + "/warehouse");
    var catalog = CatalogUtil.buildIcebergCatalog("backend", properties, new Configuration());
    var handler = new ServletContextHandler();
    handler.addServlet(new RESTCatalogServlet(new RESTCatalogAdapter(catalog)), "/*");
    var server = new Server(new InetSocketAddress(arguments[0], Integer.parseInt(arguments[1])));
    server.setHandler(handler);
    server.start();
    System.out.println("catalog is ready");
    server.join();
  }
}
