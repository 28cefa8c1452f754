/**
 * Signs as the tutorial's workload, on a lasting connection and on new ones, until SIGTERM. A failed request ends it
 * with exit code 1.
 *
 * Usage: node load.ts INSTANCE
 */

import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { connect, type LastmileClient } from '../../../broker/client/client.ts';

const at = (path: string): string => join(process.argv[2] ?? '', path);
const open = (): Promise<LastmileClient> =>
  connect({
    target: '127.0.0.1:7443',
    brokerId: 'spiffe://example.org/lastmile/broker',
    svid: {
      certificateFile: at('client/orders.pem'),
      keyFile: at('client/orders_key.pem'),
      trustBundleFile: at('svid/svid_bundle.pem'),
    },
    deadlineMs: 100_000,
  });
const sign = (client: LastmileClient) => client.sign({ key: 'orders/jwt', message: 'an order' });

async function signOnNewConnection(): Promise<void> {
  const client = await open();
  await sign(client).finally(() => client.close());
}

const steady = await open();
const round = () => Promise.all([sign(steady), sign(steady), signOnNewConnection()]);
let isStopped = false;
process.on('SIGTERM', () => {
  isStopped = true;
});
await round();
process.stdout.write('signing\n');
while (!isStopped) await round().then(() => delay(200));
await round();
steady.close();
