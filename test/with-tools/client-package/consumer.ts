// A sample user of lastmile-client, compiled and run in a separate project. Takes the target and the instance directory
// as arguments, and prints one line of JSON.
import { createPublicKey, verify } from 'node:crypto';
import { connect, type Lastmile, LastmileError, type Signed } from 'lastmile-client';

const [target = '', instance = ''] = process.argv.slice(2);
const client = await connect({
  target,
  brokerId: 'spiffe://example.org/lastmile/broker',
  svid: {
    certificateFile: `${instance}/pki/payments.crt`,
    keyFile: `${instance}/pki/payments.key`,
    trustBundleFile: `${instance}/pki/ca.crt`,
  },
  // So that attestation, proofs and sealing run under each Node, too.
  evidence: [],
  proof: 'always',
});
// An object without the class's private fields can stand in for the client.
const substitute = (members: { [name in keyof Lastmile]: Lastmile[name] }): Lastmile => members;
substitute(client);
try {
  const message = new TextEncoder().encode('from a project of its own');
  const { pem } = await client.getPublicKey({ key: 'payments/jwt' });
  const key = { key: createPublicKey(pem), dsaEncoding: 'ieee-p1363' } as const;
  const verifies = ({ signature }: Signed): boolean => verify('sha256', message, key, signature);

  const signed = await client.sign({ key: 'payments/jwt', algorithm: 'ES256', message });
  const stream = client.signStream();
  const streamed = await Promise.all(
    Array.from({ length: 20 }, () => stream.sign({ key: 'payments/jwt', algorithm: 'ES256', message })),
  );
  const refused = await stream
    .sign({ key: 'billing/invoices', algorithm: 'ES256', message })
    .catch((error: unknown) => error);
  await stream.end();
  const sealed = await client.encrypt({ key: 'payments/data', plaintext: message });
  const opened = await client.decrypt({ key: 'payments/data', ciphertext: sealed.ciphertext });

  const said = {
    node: process.version,
    // A plain Uint8Array or a Buffer can stand in for a result.
    signed: [signed.signature, new Uint8Array(signed.signature), Buffer.from(signed.signature)].every(
      (signature) => verifies({ ...signed, signature }),
    ),
    leafIndex: typeof signed.log.leafIndex,
    streamed: streamed.filter(verifies).length,
    opened: opened.plaintext.toString('utf8'),
    refused:
      refused instanceof LastmileError ? [refused.reason, refused.code, refused.performed] : `${refused}`,
  };
  process.stdout.write(`${JSON.stringify(said)}\n`);
} finally {
  client.close();
}
