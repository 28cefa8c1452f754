/** A broker's machine: its files, its clock, its link to the database, and the broker that runs on it. */

import { X509Certificate } from 'node:crypto';
import { cpSync, mkdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { stringify } from 'yaml';
import { startRefusalOf } from '../../../broker/state/start-refusal.ts';
import { createTestPki } from '../../fakes/pki.ts';
import { RETENTION_DAYS } from '../model/terms.ts';
import { BrokerProcess } from './broker-process.ts';
import type { Deployment } from './deployment.ts';
import { MODULE } from './hsm.ts';
import { DEPUTY, idOf } from './policy.ts';
import { START, sleep, trueTime } from './virtual-time.ts';

const CENTURY_MS = 36_500 * 86_400_000;
const validity = { notBefore: new Date(0), notAfter: new Date(START + CENTURY_MS) };
const pki = await createTestPki({
  trustDomain: 'example.org',
  subject: 'CN=Lastmile bootstrap CA',
  ...validity,
});
const svid = await pki.issue({ spiffeId: idOf('lastmile'), ...validity });
export const bootstrapCertificates = await Promise.all(
  Array.from({ length: 8 }, () => pki.issue({ spiffeId: idOf('remote'), ...validity })),
);

export async function bootstrapCertificate(name: string, issuedAt: number): Promise<X509Certificate> {
  const issued = await pki.issue({ spiffeId: idOf(name), ...validity, notBefore: new Date(issuedAt) });
  return new X509Certificate(issued.certificatePem);
}

export class Host {
  readonly deployment: Deployment;
  readonly name: string;
  readonly address: string;
  origin: string;
  /** The entries of `cluster` in lastmile.yaml that differ between members. Undefined for a standalone broker. */
  cluster: object | undefined;
  dataId: string | undefined;
  clockErrorMs = 0;
  isPartitioned = false;
  /** The CKA_IDs of the objects that no HSM shows to this host. */
  readonly lostObjects = new Set<string>();
  broker: BrokerProcess | undefined;

  constructor(deployment: Deployment, number: number, policy: string) {
    this.deployment = deployment;
    this.name = `b${number}`;
    this.address = `192.0.2.${number}:7444`;
    this.origin = `example.org/lastmile/${number}`;
    mkdirSync(this.path(''), { recursive: true });
    this.write('bundle.pem', pki.rootPem);
    this.write('broker.pem', svid.certificatePem);
    this.write('broker.key', svid.keyPem);
    this.write('module.so', MODULE);
    this.write('secret', 'a PIN and password that nothing reads');
    this.write('policy.yaml', policy);
    this.eraseData();
  }

  wallMs(): number {
    return trueTime() + this.clockErrorMs;
  }

  /** Reads the broker's catalog without a request, oldest version first. */
  versions(key: string) {
    return this.broker?.catalog.versions(key).toSorted((a, b) => a.version - b.version) ?? [];
  }

  path(name: string): string {
    return join(this.deployment.directory, this.name, name);
  }

  write(name: string, content: string): void {
    writeFileSync(this.path(name), content, { mode: 0o600 });
  }

  log(line: string): void {
    this.deployment.trace(`    ${this.name}: ${line}`);
  }

  writeConfiguration(): void {
    const names = Object.keys(this.deployment.hsms);
    for (const name of names) mkdirSync(this.path(`hsm-${name}`), { recursive: true });
    const database = { hosts: ['db.example.org'], ca: 'bundle.pem', password: { file: 'secret' } };
    const token = (name: string) => ({
      name,
      label: name,
      module: this.path('module.so'),
      directory: `hsm-${name}`,
      profile: 'generic',
      pin: { file: 'secret' },
    });
    const configuration = {
      version: 1,
      profile: 'production',
      trust_domain: 'example.org',
      trust_bundle: 'bundle.pem',
      broker: { certificate: 'broker.pem', key: 'broker.key' },
      administrators: [idOf('operator'), idOf(DEPUTY)],
      listen: { control: this.address },
      policy: 'policy.yaml',
      renewal: this.deployment.hasRenewal ? { workloads: [idOf('remote')] } : undefined,
      state: 'data/state',
      data_id: this.dataId,
      audit: {
        directory: 'data/audit',
        origin: this.origin,
        compression: 'zstd',
        retention: { keep: `${RETENTION_DAYS}d`, archive: 'data/archive' },
      },
      tokens: names.map(token),
      accepted_risks: { 'backup-old': 'months pass without a nightly job' },
      cluster: this.cluster && { name: 'simulated', key: 'cluster.key', database, ...this.cluster },
    };
    this.write('lastmile.yaml', stringify(configuration));
  }

  /** Returns the broker's error if it refuses to start. */
  async start(): Promise<Error | undefined> {
    this.writeConfiguration();
    const broker = new BrokerProcess(this);
    try {
      await broker.start(() => this.deployment.excluded.add(broker));
    } catch (error) {
      broker.hasExited = true;
      this.log(`does not start: ${error.stack}`);
      return startRefusalOf(error, this.path('lastmile.yaml')) ?? error;
    }
    this.broker = broker;
    return undefined;
  }

  async stop(): Promise<void> {
    const { broker } = this;
    this.broker = undefined;
    await broker?.stop();
  }

  /** Ends the broker as SIGKILL does: the disk keeps what was written until now. */
  async crash(): Promise<void> {
    await this.copyData('crashed');
    this.broker?.crash();
    await this.stop();
    this.replaceData('crashed');
  }

  /** Takes a snapshot of the disk. A timer fires only while no write is under way, so the copy is atomic. */
  async copyData(name: string): Promise<void> {
    await sleep(1);
    rmSync(this.path(name), { recursive: true, force: true });
    cpSync(this.path('data'), this.path(name), { recursive: true });
  }

  replaceData(name: string): void {
    rmSync(this.path('data'), { recursive: true });
    renameSync(this.path(name), this.path('data'));
  }

  eraseData(): void {
    rmSync(this.path('data'), { recursive: true, force: true });
    mkdirSync(this.path('data/archive'), { recursive: true });
  }
}
