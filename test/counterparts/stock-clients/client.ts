/** Calls Sign with stock grpc-js. See programs.ts for the arguments and the lines. */

import { readFileSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { Client, credentials } from '@grpc/grpc-js';

const [addresses, name, bundle, certificate, key, serviceConfig] = process.argv.slice(2);
const tls = credentials.createSsl(readFileSync(bundle), readFileSync(key), readFileSync(certificate));
const client = new Client(`ipv4:${addresses}`, tls, {
  'grpc.ssl_target_name_override': name,
  'grpc.service_config': serviceConfig,
});
const fromHex = (text: string) => Buffer.from(text, 'hex');
const toHex = (bytes: Buffer) => bytes.toString('hex');

for await (const line of createInterface({ input: process.stdin })) {
  const [id, request] = line.split(' ');
  client.makeUnaryRequest('/lastmile.v1.KeyUse/Sign', fromHex, toHex, request, (error, response) => {
    process.stdout.write(`${id} ${error?.code ?? 0} ${response ?? JSON.stringify(error.details)}\n`);
  });
}
client.close();
