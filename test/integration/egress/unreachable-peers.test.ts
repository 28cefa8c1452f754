import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createServer as createTlsServer } from 'node:tls';
import { afterAll, expect, it } from 'vitest';
import { parseConfig } from '../../../broker/server/config/config.ts';
import { EgressReloader } from '../../../broker/server/reload/egress-reloader.ts';
import { roleUsers, treeRoot } from '../../../hsm-adapters/processes/isolation.ts';
import { sinkCertificates } from '../../fakes/audit/sinks.ts';
import { SMALLEST_CONFIG } from '../../fakes/instance/smallest-config.ts';

const directory = mkdtempSync(join(tmpdir(), 'lastmile-peers-'));
const { caFile, certificateFile, keyFile } = await sinkCertificates(directory, 'receiver');
writeFileSync(join(directory, 'secret'), 'a secret of 24 bytes and more', { mode: 0o600 });

let isUp = true;
let received = 0;
const receiver = createTlsServer(
  { cert: readFileSync(certificateFile), key: readFileSync(keyFile) },
  (socket) => socket.on('error', () => undefined).on('data', ({ length }) => (received += length)),
);
const front = createServer((socket) => (isUp ? receiver.emit('connection', socket) : socket.destroy()));
await once(front.listen(0, '127.0.0.1'), 'listening');
const host = `localhost:${front.address().port}`;

function configOf(more = '') {
  const text = `${SMALLEST_CONFIG}tokens: [{ name: a, module: /m.so, label: a, pin: { file: pin } }]\n${more}`;
  return parseConfig(Buffer.from(text), { file: join(directory, 'lastmile.yaml') });
}
const webhook = (ca = '') =>
  `courier: { destinations: [{ name: chat, webhook: { url: "https://${host}/hidden", secret: { file: secret }${ca} } }] }\n`;
const egressReloader = new EgressReloader(configOf(), {
  queueDirectory: join(directory, 'queue'),
  user: roleUsers().courier,
  root: treeRoot(),
  log: () => undefined,
});
afterAll(async () => {
  await egressReloader.close();
  front.close();
  rmSync(directory, { recursive: true });
});

async function warningsAfter(config) {
  await (await egressReloader.prepare(config)).commit();
  return egressReloader.warnings();
}

it('applies a configuration with unreachable destinations, warns about each until it recovers, and probes without sending data', async () => {
  isUp = false;
  const config = configOf(
    `${webhook(`, ca: ${caFile}`)}telemetry: { otlp: { url: "https://${host}", ca: ${caFile} } }`,
  );
  const { audit } = configOf();
  const sinks = [{ name: 'siem', format: 'syslog', url: `tls://${host}`, caFile, queueBytes: 1 << 20 }];
  const witnesses = { policy: { witnesses: [{ url: `https://${host}/w` }] }, caFile, timeoutMs: 1000 };
  expect(await warningsAfter({ ...config, audit: { ...audit, sinks }, witnesses })).toEqual(
    ['courier.destinations[chat]', 'audit.sinks[siem]', 'audit.witnesses', 'telemetry.otlp'].map((key) =>
      expect.stringContaining(`${key}: cannot connect to ${host}: E`),
    ),
  );
  isUp = true;
  await egressReloader.poll();
  expect([egressReloader.warnings(), received]).toEqual([[], 0]);
});

it("warns after a reload if a webhook's certificate is untrusted or the proxy is unreachable", async () => {
  expect(await warningsAfter(configOf(webhook()))).toEqual([expect.stringMatching(/UNABLE_TO|SELF_SIGNED/)]);
  isUp = false;
  expect(await warningsAfter(configOf(`${webhook()}egress: { proxy: "http://${host}" }`))).toEqual([
    expect.stringContaining(`egress.proxy ${host}`),
  ]);
  expect(await warningsAfter(configOf())).toEqual([]);
});
