import java.util.Arrays;
import java.util.Random;
import software.amazon.awssdk.core.sync.RequestBody;
import software.amazon.awssdk.services.s3.S3Client;

/** Writes and reads objects that the store keeps in different ways: small ones, and ones of several blocks. */
class AwsSdk {
  public static void main(String[] arguments) {
    try (var s3 = S3Client.builder().forcePathStyle(true).build()) {
      s3.createBucket(request -> request.bucket("java"));
      for (int size : new int[] {0, 10, 100_000, 20_000_000}) {
        var content = new byte[size];
        new Random(size).nextBytes(content);
        s3.putObject(request -> request.bucket("java").key("object"), RequestBody.fromBytes(content));
        var read = s3.getObjectAsBytes(request -> request.bucket("java").key("object")).asByteArray();
        if (!Arrays.equals(read, content)) throw new AssertionError(size + " bytes came back different");
      }
      s3.deleteObject(request -> request.bucket("java").key("object"));
      s3.deleteBucket(request -> request.bucket("java"));
    }
  }
}
