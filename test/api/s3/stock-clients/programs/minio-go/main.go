// Copies files as MinIO's command line client does for `mc cp --checksum`, `mc mirror` and `mc rb --force`.
package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"log"
	"net/url"
	"os"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

const bucket = "minio-go"

var checksums = []minio.ChecksumType{
	minio.ChecksumNone, minio.ChecksumCRC32, minio.ChecksumCRC32C, minio.ChecksumSHA1, minio.ChecksumSHA256,
	minio.ChecksumCRC64NVME, minio.ChecksumFullObjectCRC32, minio.ChecksumFullObjectCRC32C,
}

func main() {
	endpoint, err := url.Parse(os.Getenv("AWS_ENDPOINT_URL"))
	check(err)
	client, err := minio.New(endpoint.Host, &minio.Options{Creds: credentials.NewEnvAWS(), TrailingHeaders: true})
	check(err)
	ctx := context.Background()
	check(client.MakeBucket(ctx, bucket, minio.MakeBucketOptions{}))

	written := map[string][]byte{}
	for _, size := range []int{0, 1000, 40 << 20} { // the largest one in parts
		content := make([]byte, size)
		rand.Read(content)
		for at, checksum := range checksums {
			key := fmt.Sprintf("%d/%d-%s", size, at, checksum)
			options := minio.PutObjectOptions{
				Checksum:     checksum,
				UserMetadata: map[string]string{"mc-attrs": "atime:1/gid:0/mode:33188/mtime:1/uid:0"},
			}
			_, err := client.PutObject(ctx, bucket, key, bytes.NewReader(content), int64(size), options)
			check(err)
			written[key] = content
		}
	}

	for listed := range client.ListObjects(ctx, bucket, minio.ListObjectsOptions{Recursive: true, WithMetadata: true}) {
		check(listed.Err)
		object, err := client.GetObject(ctx, bucket, listed.Key, minio.GetObjectOptions{Checksum: true})
		check(err)
		read, err := io.ReadAll(object)
		check(err)
		if !bytes.Equal(read, written[listed.Key]) {
			log.Fatalf("%s came back different", listed.Key)
		}
		check(client.RemoveObject(ctx, bucket, listed.Key, minio.RemoveObjectOptions{GovernanceBypass: true}))
		delete(written, listed.Key)
	}
	if len(written) > 0 {
		log.Fatalf("%d objects were not listed", len(written))
	}
	check(client.RemoveBucket(ctx, bucket))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
