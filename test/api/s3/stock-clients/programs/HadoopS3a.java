import java.net.URI;
import java.util.Arrays;
import java.util.Random;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;

/** Commits a job's output as Hadoop does: writes below a temporary folder and renames that folder. */
class HadoopS3a {
  public static void main(String[] arguments) throws Exception {
    var settings = new Configuration();
    settings.set("fs.s3a.endpoint", System.getenv("AWS_ENDPOINT_URL"));
    settings.set("fs.s3a.path.style.access", "true");
    try (var files = FileSystem.get(URI.create("s3a://hadoop/"), settings)) {
      var content = new byte[70 << 20]; // in two parts
      new Random(1).nextBytes(content);
      try (var stream = files.create(new Path("/_temporary/0/part-0"))) {
        stream.write(content);
      }
      files.create(new Path("/_temporary/0/_SUCCESS")).close();
      check(files.rename(new Path("/_temporary/0"), new Path("/output")), "rename");
      check(files.listStatus(new Path("/output")).length == 2, "list");
      try (var stream = files.open(new Path("/output/part-0"))) {
        stream.seek(5);
        check(Arrays.equals(stream.readAllBytes(), Arrays.copyOfRange(content, 5, content.length)), "read");
      }
      check(files.delete(new Path("/output"), true), "delete");
      check(!files.exists(new Path("/output")), "deleted");
    }
  }

  private static void check(boolean succeeded, String step) {
    if (!succeeded) throw new AssertionError(step + " failed");
  }
}
