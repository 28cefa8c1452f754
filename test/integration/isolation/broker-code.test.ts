// @module-tag from-sources

import { once } from 'node:events';
import { chmodSync, cpSync, existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { defaultModules, linesOf } from '../../conformance/reference/loaded-code.ts';
import { pinOf } from '../../fakes/commands/pinned-key.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { MAIN } from '../../fakes/instance/instance.ts';
import { editYaml, putFile } from '../../fakes/instance-config.ts';
import { commandsOf, expectAlarm, expectRemedy } from '../../fakes/monitoring/alarms.ts';
import { freePort } from '../../fakes/network/free-port.ts';
import { entriesFor, entryOf, type Feature, ONLY_BUNDLED, OPTIONAL, packageOf } from './broker-code.ts';
import { type Load, ObservedBroker, ROOT } from './observed-broker.ts';

const SOURCES = join(ROOT, 'broker/main.ts');
const PROFILES = [
  {
    id: 'root',
    issuer: 'self',
    subject: { CN: '*' },
    validity: { max: '1d' },
    keyUsage: ['keyCertSign', 'cRLSign'],
    ca: { pathLength: 0 },
  },
];
const ISSUE = 'sign-certificate ca --self --profile root --subject CN=ca --as workload';

const distinct = (names: readonly string[]) => [...new Set(names)].sort();
const onMainThread = (loads: readonly Load[]) => loads.filter(({ isThread }) => !isThread);
const entriesOf = (loads: readonly Load[]) => distinct(loads.map(({ module }) => entryOf(module)));

function expectOnly(features: readonly Feature[], loads: readonly Load[]): void {
  const allowed = entriesFor(features);
  const unlisted = loads.filter(({ module }) => !allowed.includes(entryOf(module)));
  expect
    .soft(
      distinct(unlisted.map(({ module }) => packageOf(module) ?? module)),
      `a production broker with the features [${features.join(', ')}] loaded these packages and files. Remove the import, ` +
        'load it with its feature (broker/server/wiring/features.ts), or list it in test/integration/isolation/broker-code.ts',
    )
    .toEqual([]);
}

function expectAllOf(features: readonly Feature[], loads: readonly Load[]): void {
  const loaded = entriesOf(loads);
  // A bundle also holds the packages that these may require later.
  const unused = entriesFor(features).filter(
    (entry) => !loaded.includes(entry) && !ONLY_BUNDLED.includes(entry),
  );
  expect.soft(unused, 'these entries of broker-code.ts were not loaded: remove them').toEqual([]);
}

/** A broker that has failed loads the CLI's error report, and exits. */
function beforeFailureReport(loads: readonly Load[]): Load[] {
  const report = loads.find(({ module }) => module === 'broker/cli/shared/failure.ts');
  return loads.slice(
    0,
    loads.findIndex(({ file }) => file === report?.file),
  );
}

/** Returns the entry point of a copy of the run's build, beside it so that the copy finds pkcs11js. */
function copyOfBuild(): string {
  const copy = mkdtempSync(join(MAIN, '../../../copy-'));
  onTestFinished(() => rmSync(copy, { recursive: true }));
  cpSync(join(MAIN, '../..'), copy, { recursive: true });
  chmodSync(copy, 0o755);
  return join(copy, 'broker/main.js');
}

/** Returns the address of a server that closes every connection, in place of a collector or a database. */
async function closingServer(): Promise<string> {
  const server = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

const LIVE = ['anomalies', 'egress', 'metrics', 'otlp', 'reconciliation', 'renewal', 'sinks'] as const;

function turnOnLiveFeatures(yaml, peer: string): void {
  yaml.set('anomaly_detection', { enabled: true });
  yaml.set('telemetry', { otlp: { url: `http://${peer}` }, traces: { ratio: 1 } });
  yaml.setIn(['audit', 'sinks'], [{ name: 'siem', format: 'otlp', url: `http://${peer}` }]);
  yaml.set('reconciliation', { tokens: [{ name: yaml.getIn(['tokens', 0, 'name']), log: 'uses.log' }] });
  yaml.set('renewal', { workloads: ['spiffe://prod.example/hosts/app'] });
}

// Production's process isolation needs root.
describe.runIf(process.getuid?.() === 0)('the code that a production broker loads', () => {
  describe.each([
    { from: 'the sources', program: SOURCES },
    { from: 'the build', program: MAIN },
  ])('from $from', ({ program }) => {
    test('a minimal broker loads only the listed code, and none during a request', async () => {
      await using broker = await ObservedBroker.create();
      await broker.serve(program);
      const atStart = broker.takeLoads();
      await broker.onboard();
      await broker.sign();
      const verify = `audit verify ${pinOf(await broker.run('audit verifier-key'))}`;
      for (const line of ['status', 'keys list', 'audit list', verify]) await broker.run(line);
      const later = broker.takeLoads();
      expect(onMainThread(later)).toEqual([]);
      expectOnly(['anomalies'], onMainThread(atStart));
      // A thread is bundled into one file, so the policy reader contains its checks of certificate profiles.
      const all = [...atStart, ...later];
      expectOnly(program === MAIN ? ['anomalies', 'certificates'] : ['anomalies'], all);
      expect(all.map(({ module }) => module)).toContain('broker/server/policy/reader-thread.ts');
      if (program !== SOURCES) return;

      expectAllOf(['anomalies'], all);
      const own = distinct(all.map(({ module }) => module)).filter(
        (module) => packageOf(module) === undefined,
      );
      // The count leaves out the launcher.
      expect(Math.abs(linesOf(own) - linesOf(defaultModules())), 'the count in architecture.md').toBeLessThan(
        1000,
      );
    });

    test('optional features load their listed code at startup, and a cluster its database client', async () => {
      await using broker = await ObservedBroker.create();
      const peer = await closingServer();
      const publication = `127.0.0.1:${await freePort()}`;
      await putFile(broker, 'uses.log', '');
      const listen = { metrics: `127.0.0.1:${await freePort()}`, pages: `127.0.0.1:${await freePort()}` };
      await editYaml(broker, (yaml) => {
        yaml.setIn(['listen', 'metrics'], listen.metrics);
        yaml.setIn(['listen', 'pages'], {
          address: listen.pages,
          name: 'localhost',
          certificate: 'svid/svid.pem',
          key: 'svid/svid_key.pem',
        });
        yaml.setIn(['broker', 'evidence'], { from: 'command', kind: 'snp', command: ['/usr/bin/false'] });
        yaml.setIn(['listen', 'publication'], { ...yaml.toJS().listen.pages, address: publication });
        turnOnLiveFeatures(yaml, peer);
      });
      await editYaml(broker, (yaml) => yaml.set('certificateProfiles', PROFILES), 'policy.yaml');
      await broker.serve(program);
      const atStart = broker.takeLoads();
      await broker.onboard();
      await broker.allowProfiles(PROFILES);
      await broker.sign();
      await broker.run(ISSUE);
      const later = broker.takeLoads();
      expect(onMainThread(later)).toEqual([]);
      expectOnly([...LIVE, 'certificates', 'evidence', 'pages', 'publication'], [...atStart, ...later]);

      // The integration suite has no PostgreSQL, so this start fails after it has loaded the cluster's code.
      await broker.end();
      const origin = 'prod.example/lastmile/1';
      const { out } = await typeIn(broker.directory, ['cluster', 'key', 'cluster.key', '--origin', origin]);
      const members = [{ origin, public_key: /[A-Za-z0-9+/]{43}=/.exec(out)?.[0] }];
      await putFile(broker, 'password', 'unused');
      const database = { hosts: [peer], tls: 'none', password: { file: 'password' } };
      await editYaml(broker, (yaml) =>
        yaml.set('cluster', { name: 'one', key: 'cluster.key', members, database }),
      );
      await expect(broker.serve(program)).rejects.toThrow(/database/);
      const asMember = beforeFailureReport(broker.takeLoads());
      const features = Object.keys(OPTIONAL) as Feature[];
      expectOnly(features, asMember);
      if (program === SOURCES) expectAllOf(features, [...atStart, ...later, ...asMember]);
    });
  });

  test('a policy change and a reload turn features on and off, and an upgraded broker loads only those that are on', async () => {
    await using broker = await ObservedBroker.create();
    await editYaml(broker, (yaml) => yaml.set('anomaly_detection', { enabled: false }));
    await broker.serve(MAIN);
    await broker.onboard();
    const alarms = async () => JSON.parse(await broker.run('status --json')).alarms;
    const ids = async () => (await alarms()).map(({ id }) => id);
    await broker.setPolicy('keys', [{ id: 'decoy', keys: ['first'], canary: true, publish: { as: 'app' } }]);
    await expectAlarm('publication-not-configured', await alarms());
    const whileOff = onMainThread(broker.takeLoads());
    expectOnly([], whileOff);
    const [first] = whileOff;
    await broker.allowProfiles(PROFILES);
    expect(entriesOf(onMainThread(broker.takeLoads()))).toEqual(
      expect.arrayContaining(OPTIONAL.certificates.own),
    );
    await editYaml(broker, (yaml) => yaml.set('telemetry', { metrics_file: 'metrics.prom' }));
    await broker.run('config reload');
    expect(entriesOf(broker.takeLoads())).toContain('@opentelemetry/sdk-node');

    const peer = await closingServer();
    const before = readFileSync(join(broker.directory, 'lastmile.yaml'), 'utf8');
    await putFile(broker, 'uses.log', '');
    await editYaml(broker, (yaml) => turnOnLiveFeatures(yaml, peer));
    await broker.run('config reload');
    expect(entriesOf(broker.takeLoads())).toEqual(
      expect.arrayContaining(LIVE.flatMap((name) => OPTIONAL[name].own)),
    );
    const ofLive = ['renewal-ca-missing', 'sink-behind', 'telemetry-rejected'];
    await expect
      .poll(() => broker.sign().then(ids), { timeout: 60_000, interval: 500 })
      .toEqual(expect.arrayContaining([...ofLive, 'canary-requested']));
    await putFile(broker, 'lastmile.yaml', before);
    await broker.run('config reload');
    expect((await ids()).filter((id) => ofLive.includes(id))).toEqual([]);
    broker.takeLoads();

    await broker.run('upgrade --reason test');
    // The new process keeps the finding without loading the detector.
    await expect.poll(ids, { timeout: 60_000 }).toContain('canary-requested');
    await expectRemedy('canary-requested', alarms, (found) => broker.run(commandsOf(found).at(-1).join(' ')));
    await broker.run(ISSUE);
    const upgraded = broker.takeLoads();
    expect(upgraded.some(({ pid }) => pid !== first?.pid)).toBe(true);
    expectOnly(['certificates', 'metrics'], upgraded);
  });

  test('after its bundle is deleted, a broker serves its features and rejects a reload that needs more code', async () => {
    await using broker = await ObservedBroker.create();
    const program = copyOfBuild();
    await broker.serve(program);
    await broker.onboard();
    await broker.allowProfiles(PROFILES);
    rmSync(join(program, '../bundle'), { recursive: true });

    const issuer = await broker.run(ISSUE);
    const leaf = {
      id: 'leaf',
      issuer,
      subject: { CN: '*' },
      validity: { max: '1h' },
      keyUsage: ['digitalSignature'],
    };
    await broker.setPolicy('certificateProfiles', [...PROFILES, leaf]);
    await broker.run('keys csr ca@1');
    await broker.run('certificates list');
    expect(await broker.run('status')).not.toMatch(/Cannot find module/);

    await editYaml(broker, (yaml) => yaml.set('telemetry', { metrics_file: 'metrics.prom' }));
    await expect(broker.run('config reload')).rejects.toThrow(
      /stays active: cannot load the code for metrics/,
    );
    expect(existsSync(join(broker.directory, 'metrics.prom'))).toBe(false);
  });

  test('a policy whose code cannot be loaded is rejected, and the previous one stays active', async () => {
    await using broker = await ObservedBroker.create();
    const program = copyOfBuild();
    await broker.serve(program);
    await broker.onboard();
    rmSync(join(program, '../bundle'), { recursive: true });
    await expect(broker.setPolicy('certificateProfiles', PROFILES)).rejects.toThrow(
      /previous policy stays active: cannot load the code for certificates/,
    );
    await broker.sign();
  });
});
