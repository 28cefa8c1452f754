// Gives a stock grpc-js client the settings in docs/reference/api.md.

import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { connect as connectHttp2 } from 'node:http2';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { refuse } from '../../../broker/api/wire/router.ts';
import { Failure } from '../../../broker/common/errors/failure.ts';
import type { IssuedSvid } from '../../fakes/pki.ts';
import { call, connect, echo, type FakeBroker, method, startFakeBroker, workloadSvid } from './edge.ts';

const PAGE = readFileSync(new URL('../../../docs/reference/api.md', import.meta.url), 'utf8');
const [SERVICE_CONFIG = '', KEEPALIVE = ''] = [...PAGE.matchAll(/```json\n([^`]*)```/g)].map(
  ([, json]) => json,
);
const BYTES = Buffer.from('request');

let broker: FakeBroker;
let svid: IssuedSvid;
beforeAll(async () => {
  broker = await startFakeBroker();
  svid = await workloadSvid(broker.pki);
});
afterAll(() => broker.stop());

/** The broker fails the first attempts with `failures`. */
async function signAfter(...failures: Failure[]) {
  // The deadline in the manual is no allowance for a loaded test machine.
  const config = SERVICE_CONFIG.replace(/"timeout": "\d+s"/, '"timeout": "120s"');
  const options = { 'grpc.enable_retries': 1, 'grpc.service_config': config, ...JSON.parse(KEEPALIVE) };
  const client = connect(broker, svid, broker.pki.rootPem, options);
  onTestFinished(() => client.close());
  broker.requests.length = 0;
  broker.answer = (request, reply) => {
    const failure = failures.shift();
    if (failure === undefined) echo(request, reply);
    else refuse(reply, failure);
  };
  const outcome = await call(client, method('Sign').path, BYTES, 120_000);
  return { outcome, attempts: broker.requests.length };
}

test('the service configuration retries transient errors', async () => {
  const failures = [new Failure('BUSY', 'busy'), new Failure('TOKEN_UNREACHABLE', 'away')];
  expect(await signAfter(...failures)).toEqual({ outcome: { ok: BYTES }, attempts: 3 });
});

test('the service configuration does not retry a request that has spent a guess', async () => {
  const lost = (metadata = {}) =>
    new Failure('TOKEN_UNREACHABLE', 'away', { performed: 'unknown', metadata });
  expect(await signAfter(lost())).toMatchObject({ attempts: 2 });
  expect(await signAfter(lost({ attempts_left: '9' }))).toMatchObject({
    outcome: { error: { code: 14 } },
    attempts: 1,
  });
});

test('the service configuration does not retry a denial', async () => {
  expect(await signAfter(new Failure('POLICY_DENIED', 'no'))).toMatchObject({
    outcome: { error: { code: 7 } },
    attempts: 1,
  });
});

test('the gateway answers frequent keepalive pings on a connection without calls', async () => {
  const tls = {
    ca: broker.pki.rootPem,
    cert: svid.certificatePem,
    key: svid.keyPem,
    servername: 'localhost',
  };
  const session = connectHttp2(`https://127.0.0.1:${broker.gateway.port}`, tls);
  onTestFinished(() => session.destroy());
  await once(session, 'remoteSettings');
  // A gRPC server that enforces a minimum interval sends GOAWAY at the third.
  for (let i = 0; i < 10; i++) await promisify(session.ping.bind(session))(Buffer.alloc(8));
  expect(session.closed).toBe(false);
});
