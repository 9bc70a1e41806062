/** A self-signed certificate for localhost, only for tests. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';

export const testCertificate = {
  key: `-----BEGIN PRIVATE KEY-----
MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQgeXUdcij2yQIcdnms
UgKgGbv5IUkzBSX+xLtgjnph4UOhRANCAATcquMb8rDAN97OcIFo2Y7/OvJQaemA
9S4DVV174a2e1BQrIFLkhky8V5eQkrLGGNkmhBKnk6FgfH/a6HZnGTWa
-----END PRIVATE KEY-----
`,
  cert: `-----BEGIN CERTIFICATE-----
MIIBmzCCAUGgAwIBAgIUGMubwHBoBOb6lgaLKaPYMYIOXz8wCgYIKoZIzj0EAwIw
FDESMBAGA1UEAwwJbG9jYWxob3N0MCAXDTI2MTEyODE2Mjg0NloYDzIxMjYxMTA0
MTYyODQ2WjAUMRIwEAYDVQQDDAlsb2NhbGhvc3QwWTATBgcqhkjOPQIBBggqhkjO
PQMBBwNCAATcquMb8rDAN97OcIFo2Y7/OvJQaemA9S4DVV174a2e1BQrIFLkhky8
V5eQkrLGGNkmhBKnk6FgfH/a6HZnGTWao28wbTAdBgNVHQ4EFgQUQDXTOsGTJtMh
JwtXaaqzkhclsI0wHwYDVR0jBBgwFoAUQDXTOsGTJtMhJwtXaaqzkhclsI0wDwYD
VR0TAQH/BAUwAwEB/zAaBgNVHREEEzARgglsb2NhbGhvc3SHBH8AAAEwCgYIKoZI
zj0EAwIDSAAwRQIgTqvhEHnKjAnh1MZCyOVkvnvxQSHnPisN+fsnycUiyzICIQCK
SByKU/wYVELai6aCx3LiYagvibOvihetAAlQWQQpRw==
-----END CERTIFICATE-----
`,
};

/** Another certificate for the same host. */
export const renewedCertificate = {
  key: `-----BEGIN PRIVATE KEY-----
MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQgY5i9943zdc9a1F1h
X7D6zO21Jliq3cPbEg3Wn5ad/nyhRANCAATKLq2YCpg8XIVxjhqEry9GJFl9CsZQ
0Nv8DNmzr5gOKaIcUJmbyyxD2clRwC79mikf59Z1R4M/5EBs8S5DsrRR
-----END PRIVATE KEY-----
`,
  cert: `-----BEGIN CERTIFICATE-----
MIIBlzCCAT2gAwIBAgIULkqX2Im9r1jhFJF7JKQ5GlEg4ZAwCgYIKoZIzj0EAwIw
EjEQMA4GA1UEAwwHcmVuZXdlZDAgFw0yNjEyMjIxNDA4MjRaGA8yMTI2MTEyODE0
MDgyNFowEjEQMA4GA1UEAwwHcmVuZXdlZDBZMBMGByqGSM49AgEGCCqGSM49AwEH
A0IABMourZgKmDxchXGOGoSvL0YkWX0KxlDQ2/wM2bOvmA4pohxQmZvLLEPZyVHA
Lv2aKR/n1nVHgz/kQGzxLkOytFGjbzBtMB0GA1UdDgQWBBRHpy7FlvDLf3bmNVAy
Yq209WZx4DAfBgNVHSMEGDAWgBRHpy7FlvDLf3bmNVAyYq209WZx4DAPBgNVHRMB
Af8EBTADAQH/MBoGA1UdEQQTMBGCCWxvY2FsaG9zdIcEfwAAATAKBggqhkjOPQQD
AgNIADBFAiADPw5tML8rSg8FfbnlYxj0Xv9wAamRbEW+00lq0nOeMgIhAL4LNOX9
4U23ENlVNDmkqNTaHN1BnZdrj7xmN4em/OkE
-----END CERTIFICATE-----
`,
};

/** Writes the certificate into the folder, and returns the flags with which a server uses it. */
export async function tlsArguments(folder: string): Promise<string[]> {
  const [cert, key] = [join(folder, 'cert.pem'), join(folder, 'key.pem')];
  await writeFile(cert, testCertificate.cert);
  await writeFile(key, testCertificate.key);
  return ['--tls-cert', cert, '--tls-key', key];
}
