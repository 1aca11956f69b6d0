import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import java.util.TreeSet;

/** Does what a BI tool does with each JDBC URL in the arguments, and prints one line of results for each. See jdbc.py. */
public class JdbcCheck {
    public static void main(String[] urls) {
        for (String url : urls) {
            try (Connection connection = DriverManager.getConnection(url)) {
                System.out.print(explore(connection));
            } catch (SQLException | RuntimeException error) {
                System.out.print((" failed: " + error + " " + error.getCause()).replace('\n', ' '));
            }
            System.out.println(" end");
        }
    }

    static String explore(Connection connection) throws SQLException {
        DatabaseMetaData metadata = connection.getMetaData();
        List<String> keys = column(metadata.getPrimaryKeys(null, null, "up"), "COLUMN_NAME");
        keys.addAll(column(metadata.getImportedKeys(null, null, "up"), "PKCOLUMN_NAME"));
        keys.addAll(column(metadata.getExportedKeys(null, null, "up"), "PKCOLUMN_NAME"));
        keys.addAll(column(metadata.getCrossReference(null, null, "up", null, null, "up"), "PKCOLUMN_NAME"));
        try (PreparedStatement prepared = connection.prepareStatement("SELECT value FROM up ORDER BY job")) {
            return "tables " + column(metadata.getTables(null, null, "%", new String[] {"TABLE"}), "TABLE_NAME")
                    + " columns " + column(metadata.getColumns(null, null, "up", "%"), "COLUMN_NAME")
                    + " keys " + keys
                    + " jobs " + column(connection.createStatement().executeQuery("SELECT * FROM up ORDER BY job"), "job")
                    + " values " + column(prepared.executeQuery(), "value")
                    + " failing " + failingProperties(metadata);
        }
    }

    /** Returns the methods without parameters that throw, which tools call while they connect. */
    static TreeSet<String> failingProperties(DatabaseMetaData metadata) {
        TreeSet<String> failing = new TreeSet<>();
        for (Method method : DatabaseMetaData.class.getMethods()) {
            try {
                if (method.getParameterCount() == 0 && method.invoke(metadata) instanceof ResultSet rows) {
                    rows.close();
                }
            } catch (InvocationTargetException | IllegalAccessException | SQLException error) {
                failing.add(method.getName());
            }
        }
        return failing;
    }

    static List<String> column(ResultSet rows, String name) throws SQLException {
        try (rows) {
            List<String> values = new ArrayList<>();
            while (rows.next()) {
                values.add(rows.getString(name));
            }
            return values;
        }
    }
}
