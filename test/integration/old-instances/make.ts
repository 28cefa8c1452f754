/**
 * Creates the stored-data fixtures of a release: `node test/integration/old-instances/make.ts COMMIT [CHECKOUT]`.
 * CHECKOUT is a copy of COMMIT with its node_modules; without it, the script exports and installs one. Needs root,
 * SoftHSM2, OpenSSL, OpenSSH, a C compiler, PostgreSQL, and the NSS of test/counterparts/newer-nss.ts.
 *
 * - `COMMIT.tar.gz`: an instance whose broker was killed, with its archive, envelopes, an audit bundle, a backup,
 *   the agent's settings and Transit ciphertext, a sealed PIN, a posture baseline, a bootstrap CA, a deploy gate's files
 *   and a carried alarm.
 * - `COMMIT-cluster.tar.gz`: the founder of a cluster, a dump of its PostgreSQL journal, envelopes, a deploy gate's files,
 *   a removed member, and the key of an added one.
 * - `COMMIT-rsa.tar.gz`: an instance with fields sealed under RSA keys, which need another PKCS#11 module.
 * - `COMMIT-attested.tar.gz`: an instance whose tokens pass as hardware, with dossiers, their evidence and its roots.
 * - `COMMIT-ml-dsa.tar.gz`: an instance with an ML-DSA CA, and the NSS database that holds its key.
 * - `COMMIT-claims.tar.gz`: a cluster's only member and a dump of its journal, with object claims and a leftover object.
 * - `COMMIT-usage-log.tar.gz`: an instance with a usage log that has heartbeats and a gap.
 *
 * The release's own `lastmile` and SDK write the stored data; this tree only edits YAML files and sends requests.
 * The keys and PINs in the fixtures belong to temporary instances with software tokens and protect nothing.
 */

import { execFileSync, spawnSync } from 'node:child_process';
import { generateKeyPairSync, X509Certificate } from 'node:crypto';
import {
  copyFileSync,
  cpSync,
  existsSync,
  globSync,
  mkdirSync,
  mkdtempDisposableSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { zstdDecompressSync } from 'node:zlib';
import { generateIdentity, identityToRecipient } from 'age-encryption';
import { parse, parseDocument } from 'yaml';
import { credentialKeyOf } from '../../../broker/identity/credential-key.ts';
import { addClient } from '../../../broker/server/dev/add-client.ts';
import { loopbackConnectionSettings } from '../../../broker/server/dev/client-profiles.ts';
import { findSoftHsm2 } from '../../../broker/server/dev/module-path.ts';
import { startCluster } from '../../fakes/cluster/cluster.ts';
import { PASSWORD, Postgres } from '../../fakes/cluster/postgres.ts';
import {
  type RunningInstance,
  runLastmile,
  serveInstance,
  startInstance,
} from '../../fakes/instance/instance.ts';
import {
  BILLING,
  entries,
  issueSvid,
  operator,
  PAYMENTS,
  refusal,
  workload,
} from '../../fakes/instance/instance-clients.ts';
import { makePerson } from '../../fakes/instance/instance-people.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';
import { editYaml, putFile, reload } from '../../fakes/instance-config.ts';
import { FaultyCryptoki } from '../../fakes/modules/faulty-cryptoki.ts';
import { useOnlyToken } from '../../with-tools/cluster/leftovers.ts';
import { DESK_RULES } from './acceptances.ts';
import {
  connectJob,
  ENCRYPTION_CONTEXT,
  ESCROW,
  JOB,
  signBound,
  signListed,
  trustJobIssuer,
} from './ci-job.ts';
import { configureSealedPin, decryptShare } from './custodians.ts';
import { disguiseTokens, NSS_DATABASE } from './dossiers-and-claims.ts';
import { ALICES_RUN, LOGIN_ACTORS, listFreezesAs, PEOPLE_PREFIX, svidOptions } from './logins.ts';
import { NETWORK_RULES } from './networks-and-pins.ts';
import {
  addRsaOaep,
  CALENDAR_KEYS,
  CLAIM,
  copyFounder,
  DATA_KEY_CACHE,
  FIELD_KEYS,
  type MemberName,
  NAMED_LIMITS,
  originOf,
  POOL,
  POOL_RULES,
  REDEPLOYED,
  type SealedField,
} from './pools-and-members.ts';
import { leaveAcceptances, leaveCarriedAlarm, prepareDismissal } from './record-acceptances.ts';
import { addLegacyObject, leaveClaims } from './record-claims.ts';
import { leaveDossiers } from './record-dossiers.ts';
import { holdDestruction, leaveVersion4Envelopes, scheduleDestructions } from './record-encrypted-data.ts';
import { addNssToken, leaveMlDsaIssuer } from './record-ml-dsa.ts';
import { leaveNetworksAndPins, leaveUsageGap } from './record-networks-and-pins.ts';
import { addApprovers, approve, leaveProofs, leaveWaitingApprovals } from './record-quorums.ts';
import { addHosts, leaveRenewalLines, turnRenewalOn } from './record-renewals.ts';
import { leaveUtf16Policies } from './record-utf16.ts';
import { Release } from './release.ts';
import {
  DOOMED_KEY_SETTINGS,
  DOOMED_KEYS,
  LONG_CALENDAR_KEYS,
  QUORUM_GROUPS,
  QUORUM_RULES,
} from './renewals-and-quorums.ts';
import { LEDGER, LEDGER_KEYS, LEDGER_RULES, RETRY_CASES, type RecordedRequest, send } from './retries.ts';
import {
  BACKDATED_SIGNATURES,
  DOWNTIME_MS,
  ENVELOPE_PLAINTEXT,
  type JobRecord,
  type ReleaseRecord,
  transit,
  type UsedApproval,
  type WorkUnderWay,
} from './stored-instance.ts';
import { utf16 } from './utf16.ts';

const ROOT = resolve(import.meta.dirname, '../../..');
const MESSAGE = Buffer.from('made before');
const RULES = `
  - id: treasury
    workloads: ["${PAYMENTS}"]
    keys: [treasury/settlement]
    operations: [sign]
    quorum: { approvals: 1, of: treasury, within: 30d }
  - id: rotating
    workloads: ["${PAYMENTS}"]
    keys: [rotating/*]
    operations: [sign]
  - id: rising
    workloads: ["${PAYMENTS}"]
    keys: [mint/tokens]
    operations: [sign-jwt]
    guards: [{ monotonic: request.jwt.seq }]
  - id: three-in-a-life
    workloads: ["${PAYMENTS}"]
    keys: [mint/few]
    operations: [sign]
    limits: [{ max: 3, per: life, by: key }]
  - id: bound
    workloads: ["${JOB}"]
    keys: [job/bound]
    operations: [sign]
    evidence: { issuer: [github] }
    quorum: { approvals: 1, of: treasury, within: 7d, covers: rule, uses: 2, bind: [sha, run_id] }
  - id: listed
    workloads: ["${JOB}"]
    keys: [job/files]
    operations: [sign]
    evidence: { issuer: [github] }
    quorum: { approvals: 1, of: treasury, within: 7d, covers: manifest, bind: none }
  - id: job-data
    workloads: ["${JOB}"]
    keys: [job/data, job/recovery]
    operations: [encrypt, decrypt]
    limits: [{ max: 600, per: 1m, by: workload }]${LEDGER_RULES}${POOL_RULES}${QUORUM_RULES}${DESK_RULES}${NETWORK_RULES}
${NAMED_LIMITS}keys:
  - { id: recovery, keys: [job/recovery], maxDecryptions: 3 }
  - { id: decoys, keys: [decoy/*], canary: true }
${DOOMED_KEY_SETTINGS}`;

const AGENT_SETTINGS =
  'instance: instance\nas: payments\nreason: nightly job\ntimeout: 60s\nmax_connections: 8\n';

const [revision, givenCheckout] = process.argv.slice(2);
if (revision === undefined) throw new Error('usage: node make.ts COMMIT [CHECKOUT]');
const commit = shell('git rev-parse --short=8 "$1^{commit}"', revision).trim();
using scratch = mkdtempDisposableSync(join(tmpdir(), 'lastmile-release-'));
const checkout = resolve(givenCheckout ?? scratch.path);
if (givenCheckout === undefined)
  shell('git archive "$1" | tar -xC "$2" && cd "$2" && bash deploy/bootstrap.sh', commit, checkout);
const release = new Release(checkout);
const { program } = release;
const lastmile = release.lastmile.bind(release);
await makeUsageLog();
await makeMlDsa();
await makeAttested();
await makeClaims();
await makeRsa();
await makeCluster();
await makeStandalone();

async function makeStandalone(): Promise<void> {
  // This entry point dates audit entries six weeks back, so that retention can archive them.
  const backdated = globSync(join(checkout, 'test/{,demos/}audit/backdated-lastmile.ts'))[0]!;
  await using cleanup = new AsyncDisposableStack();
  let instance = await startInstance({ program: backdated, prepare });
  cleanup.defer(async () => void (await instance.stop()));
  const { directory } = instance;
  const parent = dirname(directory);
  {
    await using payments = await workload(instance, 'payments');
    for (let i = 0; i < BACKDATED_SIGNATURES; i++)
      await payments.sign({ key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from(`order ${i}`) });
  }
  await instance.end();
  const tmpfs = cleanup.use(mkdtempDisposableSync('/dev/shm/lastmile-')).path;
  await sealPin(instance, tmpfs);
  instance = await serveInstance({ parent, directory, program });
  // A cut-off needs the whole log.
  const cutOffAt = await leaveCutOff(instance);
  await archiveOldEntries(instance);
  await acceptGap(instance);
  const pool = await leavePoolClaims(instance);
  // Only now, because unseen time postpones archiving.
  await instance.end();
  await backdateClockRecord(instance);
  instance = await serveInstance({ parent, directory, program });
  const begun = await beginWithAllMembers(instance);
  const record = { ...(await useInstance(instance, begun)), cutOffAt, pool };

  await writeEnvelope(instance);
  await lastmile(
    instance,
    `audit bundle --workload ${PAYMENTS} --from ${record.from} --to ${record.to} --out ${parent}/payments.bundle --as auditor`,
  );
  writeFileSync(join(parent, 'agent.yaml'), AGENT_SETTINGS);
  const agent = join(checkout, 'broker/client/agent/main.ts');
  const { ciphertext } = await transit(parent, 'encrypt', { plaintext: record.message }, agent);
  writeFileSync(join(parent, 'transit-ciphertext'), ciphertext!);
  await leaveCarriedAlarm(instance);
  await fillBundleOf(instance, record.job.list.leaf);
  await lastmile(instance, `audit posture --out ${parent}/posture.json --as auditor`).catch(
    (error: Error) => {
      // These checks need the pruned entries, so the command writes the baseline and exits with 5.
      if (!/unknown results: (unused-rule|open-finding|, )+$/m.test(error.message)) throw error;
    },
  );
  await lastmile(instance, `backup create ${parent}/backup --as operator`);
  await instance.end('SIGKILL');
  cpSync(tmpfs, join(parent, 'unsealed'), { recursive: true });
  // The plain file has the same PIN, so only tests of custody need a tmpfs.
  await editYaml(instance, (yaml) => yaml.setIn(['tokens', 0, 'pin'], { file: 'secrets/token-a.pin' }));
  await makeBootstrapCa(join(parent, 'production'));
  pack(instance, record, commit);
}

async function makeUsageLog(): Promise<void> {
  await using cleanup = new AsyncDisposableStack();
  const instance = await startInstance({ program, prepare: async (directory) => prolongCa(directory) });
  cleanup.defer(async () => void (await instance.stop()));
  await leaveUsageGap(instance);
  await instance.end();
  pack(instance, { commit }, `${commit}-usage-log`);
}

async function makeRsa(): Promise<void> {
  await using cleanup = new AsyncDisposableStack();
  const instance = await startInstance({
    program,
    prepare: async (directory) => {
      await prepare(directory);
      await addRsaOaep({ directory }, cleanup);
    },
  });
  cleanup.defer(async () => void (await instance.stop()));
  const fields = await sealFields(instance, 'RSA-OAEP-256');
  await instance.end();
  pack(instance, { commit, fields }, `${commit}-rsa`);
}

async function makeAttested(): Promise<void> {
  await using cleanup = new AsyncDisposableStack();
  const instance = await startInstance({
    program,
    prepare: async (directory) => {
      prolongCa(directory);
      await disguiseTokens({ directory }, cleanup);
    },
  });
  cleanup.defer(async () => void (await instance.stop()));
  const record = await leaveDossiers(release, instance);
  await instance.end();
  pack(instance, { commit, ...record }, `${commit}-attested`);
}

async function makeMlDsa(): Promise<void> {
  await using cleanup = new AsyncDisposableStack();
  let database = '';
  const instance = await startInstance({
    program,
    prepare: async (directory) => {
      prolongCa(directory);
      database = await addNssToken({ directory }, cleanup);
    },
  });
  cleanup.defer(async () => void (await instance.stop()));
  const record = await leaveMlDsaIssuer(release, instance);
  await instance.end();
  shell('cp -a "$1" "$2"', database, join(instance.directory, '..', NSS_DATABASE));
  pack(instance, { commit, ...record }, `${commit}-ml-dsa`);
}

async function makeClaims(): Promise<void> {
  await using cleanup = new AsyncDisposableStack();
  const front = cleanup.adopt(new FaultyCryptoki(findSoftHsm2()), (one) => one.remove());
  await using cluster = await startCluster({
    brokers: 2,
    programs: [program, program],
    isDirect: true,
    prepare: async (directory) => {
      prolongCa(directory);
      addLegacyObject(directory);
      useOnlyToken(directory, front);
    },
  });
  const record = await leaveClaims(release, cluster, front);
  const { instance } = cluster.brokers[0]!;
  await instance.end();
  copyFileSync(await cluster.postgres.backup(), join(instance.directory, '../journal.dump'));
  pack(instance, { commit, ...record }, `${commit}-claims`);
}

async function makeCluster(): Promise<void> {
  await using postgres = await Postgres.start();
  await using cleanup = new AsyncDisposableStack();
  const instance = await startInstance({
    program,
    prepare: async (directory) => {
      await prepare(directory);
      await putFile({ directory }, 'secrets/database.password', PASSWORD);
      const { origin } = parse(readFileSync(join(directory, 'lastmile.yaml'), 'utf8')).audit;
      const key = 'secrets/cluster.key';
      const members = parse(
        await runLastmile(['cluster', 'key', join(directory, key), '--origin', origin], program),
      );
      const database = {
        hosts: [`127.0.0.1:${postgres.primary.port}`],
        password: { file: 'secrets/database.password' },
        tls: 'none',
        timeout: '10s',
      };
      await editYaml({ directory }, (yaml) =>
        yaml.set('cluster', { name: 'fixture', key, members, database }),
      );
    },
  });
  cleanup.defer(async () => void (await instance.stop()));
  // A member that has never run blocks these two.
  const cutOffAt = await leaveCutOff(instance);
  const pool = await leavePoolClaims(instance);
  await leaveFormerMembers(instance);
  const begun = await beginWithAllMembers(instance);
  // Each change of members causes a snapshot. All that follows the last one is stored as records.
  const joiner = await addMember(instance, 'joiner');
  const snapshot = `SELECT FROM lastmile.snapshot WHERE version >= ${joiner.added_at}`;
  while ((await postgres.primary.query(snapshot)).length === 0) await sleep(100);
  const retiredLog = join(instance.directory, '../retired/audit');
  await lastmile(instance, `cluster final-log ${retiredLog} --reason retired --as operator`);
  await lastmile(instance, `cluster final-log --lost ${originOf('lost')} --reason fire --as operator`);
  await acceptGap(instance, originOf('lost'));
  const record = { ...(await useInstance(instance, begun)), cutOffAt, pool, joiner };
  await writeEnvelope(instance);
  await instance.end();
  copyFileSync(await postgres.backup(), join(instance.directory, '../journal.dump'));
  pack(instance, record, `${commit}-cluster`);
}

/** Takes the steps that a member that has never run would block. `useInstance` continues from them. */
async function beginWithAllMembers(instance: RunningInstance) {
  return {
    renewalCaId: await turnRenewalOn(release, instance),
    doomed: await scheduleDestructions(release, instance, MESSAGE),
    since070: await leaveAcceptances(release, instance, MESSAGE),
  };
}

/** Writes `NAME.key` beside the instance, and returns the member's settings for `cluster`. */
async function addMember(founder: RunningInstance, name: MemberName) {
  const origin = originOf(name);
  const key = `../${name}.key`;
  const create = ['cluster', 'key', join(founder.directory, key), '--origin', origin, '--json'];
  const { publicKey } = JSON.parse(await runLastmile(create, program));
  const add = `cluster add --origin ${origin} --public-key=${publicKey} --reason growth --as operator`;
  const [settings] = /^members:.*^added_at: \d+/ms.exec(await lastmile(founder, add))!;
  return { key, ...parse(settings) };
}

async function leaveFormerMembers(founder: RunningInstance): Promise<void> {
  const parent = dirname(founder.directory);
  async function runAndRemove(name: MemberName, key: string): Promise<void> {
    await lastmile(founder, `keys create ${key} --purpose encrypt --algorithm A256GCM --as operator`);
    const settings = await addMember(founder, name);
    const { directory } = await copyFounder(founder, name);
    await editYaml({ directory }, (yaml) => {
      for (const [setting, value] of Object.entries(settings)) yaml.setIn(['cluster', setting], value);
    });
    const member = await serveInstance({ parent, directory, program });
    try {
      await using ledger = await workload(member, 'ledger', { deadlineMs: 28_000 });
      await ledger.encrypt({ key, plaintext: MESSAGE });
    } finally {
      await member.end();
    }
    await lastmile(founder, `cluster remove ${originOf(name)} --reason ${name} --as operator`);
  }
  await runAndRemove('lost', 'former/uncounted');
  rmSync(join(parent, 'lost'), { recursive: true });
  await runAndRemove('retired', 'former/data');
}

/** Accepts the gap that a query reports for `origin`, or else its first one. */
async function acceptGap(instance: RunningInstance, origin?: string): Promise<void> {
  const query = `audit query --count --json --as auditor --timeout 60 --instance ${instance.directory}`;
  const { stdout } = spawnSync(process.execPath, [program, ...query.split(' ')], { encoding: 'utf8' });
  const gap = JSON.parse(stdout).gaps.find(
    ({ interval }) => origin === undefined || interval?.origin === origin,
  );
  if (gap === undefined) throw new Error(`the query reports no such gap:\n${stdout}`);
  const { interval } = gap;
  await lastmile(
    instance,
    `audit accept-gap --origin ${interval.origin} --since ${interval.since} --until ${interval.until} --reason gone --as operator`,
  );
}

/** Returns the time of the cut-off. */
async function leaveCutOff(instance: RunningInstance): Promise<string> {
  await lastmile(instance, `freeze workload ${REDEPLOYED} --reason theft --as operator`);
  const [{ since }] = JSON.parse(await lastmile(instance, 'freezes --json --as operator'));
  await lastmile(
    instance,
    `unfreeze workload ${REDEPLOYED} --new-credentials --reason redeployed --as operator`,
  );
  return since;
}

/** Leaves a claimed, a released and an unclaimed key. */
async function leavePoolClaims(instance: RunningInstance): Promise<ReleaseRecord['pool']> {
  await lastmile(
    instance,
    `keys pool fill ${POOL.pool} --algorithm ${POOL.algorithm} --size 3 --as operator`,
  );
  await using ledger = await workload(instance, 'ledger');
  const claimed = await ledger.claimKey({ ...POOL, ...CLAIM });
  const released = await ledger.claimKey(POOL);
  await ledger.releaseKey({ key: released.key });
  return { claimed: claimed.key, released: released.key };
}

async function chargeCalendarLimits(instance: RunningInstance): Promise<void> {
  await using admin = await operator(instance);
  await using ledger = await workload(instance, 'ledger');
  for (const key of [...CALENDAR_KEYS, ...LONG_CALENDAR_KEYS]) {
    await admin.admin('CreateKey', { key, purpose: 'sign', algorithms: ['ES256'] });
    await ledger.sign({ key, message: MESSAGE });
  }
}

async function sealFields(instance: RunningInstance, algorithm: string): Promise<SealedField[]> {
  const fields: SealedField[] = [];
  for (const { key, isCached } of FIELD_KEYS) {
    await lastmile(
      instance,
      `keys create ${key} --purpose encrypt --algorithm ${algorithm} --token a --as operator`,
    );
    const dataKeyCache = isCached ? DATA_KEY_CACHE : undefined;
    await using ledger = await release.connectLedger(instance, { dataKeyCache });
    // An RSA key cannot bind a context.
    const encryptionContext = algorithm === 'A256GCM' ? ENCRYPTION_CONTEXT : {};
    for (const row of [1, 2]) {
      const field = { key, associatedData: `cards/${row}`, encryptionContext, plaintext: `card ${row}` };
      const { ciphertext } = await ledger.seal(field);
      fields.push({ ...field, ciphertext: Buffer.from(ciphertext).toString('base64') });
    }
  }
  return fields;
}

/** The CA of `lastmile init` expires after ten years. The broker renews the other certificates when it starts. */
function prolongCa(directory: string): void {
  shell('openssl x509 -in "$1/ca.crt" -key "$1/ca.key" -days 36500 -out "$1/ca.crt"', join(directory, 'pki'));
}

async function prepare(directory: string): Promise<void> {
  prolongCa(directory);
  await editYaml({ directory }, (yaml) => yaml.setIn(['audit', 'compression'], 'zstd'));
  await trustJobIssuer({ directory });
  const { block } = await makePerson(directory, 'alice');
  const account = `alsoActsAs: [{ issuer: github, claim: actor_id, value: "${ALICES_RUN.actor_id}" }]`;
  const alice = block.replace('keys:', `${account}, keys:`);
  const approvers = `approvers:\n${alice}${await addApprovers(directory)}`;
  await endPolicyWith(directory, `${RULES}${approvers}groups:\n  treasury: [alice]\n${QUORUM_GROUPS}`);
  await addHosts(directory);
  await prepareDismissal(directory);
  const reach = loopbackConnectionSettings({ workloadsPort: 0, controlPort: 0 });
  await addClient(directory, { name: 'ledger', spiffeId: LEDGER }, reach);
}

/** The next start then counts the downtime as unseen time, and stores that in its own record. */
async function backdateClockRecord(instance: RunningInstance): Promise<void> {
  const record = JSON.parse(readFileSync(join(instance.directory, 'state/clock.json'), 'utf8'));
  record.seenAt -= DOWNTIME_MS;
  record.steadyAt -= DOWNTIME_MS;
  await putFile(instance, 'state/clock.json', JSON.stringify(record));
}

async function writeEnvelope(instance: RunningInstance): Promise<void> {
  const { directory } = instance;
  await putFile(instance, 'plaintext', ENVELOPE_PLAINTEXT);
  await lastmile(
    instance,
    `encrypt payments/data ${directory}/plaintext --out ${dirname(directory)}/envelope --as payments`,
  );
}

/** Seals token a's PIN, in UTF-16, for two of three custodians, and unseals it as c1 and c2. */
async function sealPin(instance: RunningInstance, tmpfs: string): Promise<void> {
  const { directory } = instance;
  const pin = (line: string, input: string | Buffer) =>
    execFileSync(process.execPath, [program, 'pin', ...line.split(' ')], { cwd: directory, input });
  let seal = 'seal --threshold 2 --out sealed';
  for (const custodian of ['c1', 'c2', 'c3']) {
    const identity = await generateIdentity();
    writeFileSync(join(directory, `../${custodian}.key`), identity);
    seal += ` --custodian ${custodian}=${await identityToRecipient(identity)}`;
  }
  pin(seal, utf16(readFileSync(join(directory, 'secrets/token-a.pin'), 'utf8')));
  await configureSealedPin(instance, tmpfs);
  for (const custodian of ['c1', 'c2'])
    pin('unseal --token a --instance .', await decryptShare(instance, custodian));
}

/** Stores the CA, its passphrase and the instance directory of `init --production --own-ca`. */
async function makeBootstrapCa(destination: string): Promise<void> {
  using host = mkdtempDisposableSync(join(tmpdir(), 'lastmile-own-ca-'));
  const { path } = host;
  shell(
    `set -e; cd "$1"; mkdir tokens; echo "directories.tokendir = $1/tokens" >hsm.conf
    SOFTHSM2_CONF=hsm.conf softhsm2-util --init-token --free --label a --pin 123456 --so-pin 12345678
    chown -R 64010:64010 tokens; chmod 755 .; chmod 644 hsm.conf
    umask 077; echo 123456 >pin; echo a long passphrase >passphrase`,
    path,
  );
  const init = `init --production --own-ca --administrator spiffe://example.org/human/alice --listen 127.0.0.1
    --directory ${path}/etc --data ${path}/data --ca-dir ${path}/ca --ca-passphrase-file ${path}/passphrase
    --module ${findSoftHsm2()} --label a --sessions 2 --env SOFTHSM2_CONF=${path}/hsm.conf --pin-file ${path}/pin`;
  await runLastmile(init.split(/\s+/), program);
  // The systemd unit names the checkout.
  for (const name of ['ca', 'passphrase', 'etc/lastmile.yaml', 'etc/policy.yaml', 'etc/svid', 'etc/client'])
    cpSync(join(path, name), join(destination, name), { recursive: true });
}

/** The broker compresses only full bundles. */
async function fillBundleOf(instance: RunningInstance, leaf: number): Promise<void> {
  await using job = await connectJob(instance);
  await using admin = await operator(instance);
  for (let i = 0; i < 256; i++) await job.encrypt({ key: 'job/data', plaintext: MESSAGE });
  await admin.audit('GetCheckpoint', { fresh: true });
  const deadline = Date.now() + 60_000;
  const bundle = join(instance.directory, `audit/tile/entries/00${Math.floor(leaf / 256)}`);
  while (!existsSync(`${bundle}.zst`) || existsSync(bundle)) {
    if (Date.now() > deadline) throw new Error(`the broker compressed nothing:\n${instance.output()}`);
    await sleep(100);
  }
}

async function archiveOldEntries(instance: RunningInstance): Promise<void> {
  await using admin = await operator(instance);
  const retain = async (keep: string): Promise<void> => {
    await editYaml(instance, (yaml) => yaml.setIn(['audit', 'retention'], { keep, archive: 'archive' }));
    await reload(admin);
  };
  mkdirSync(join(instance.directory, 'archive'));
  await admin.audit('GetCheckpoint', { fresh: true });
  // The backdated entries look like six weeks of downtime.
  await lastmile(instance, 'clock accept --reason backdated --as operator');
  await retain('7d');
  const deadline = Date.now() + 60_000;
  while (globSync(join(instance.directory, 'audit/tile/entries/000{,.zst}')).length > 0) {
    if (Date.now() > deadline) throw new Error(`the broker archived nothing:\n${instance.output()}`);
    await sleep(100);
  }
  // Otherwise the date of a test run would decide which entries are archived.
  await retain('36500d');
}

/** Leaves used limits and guards, a used and a pending approval, several policy versions, freezes and a drained token. */
async function useInstance(
  instance: RunningInstance,
  { renewalCaId, doomed, since070 }: Awaited<ReturnType<typeof beginWithAllMembers>>,
): Promise<ReleaseRecord> {
  await using admin = await operator(instance);
  await using payments = await workload(instance, 'payments');
  for (const key of ['treasury/settlement', 'mint/tokens', 'mint/few'])
    await admin.admin('CreateKey', { key, purpose: 'sign', algorithms: ['ES256'] });
  const dataId = readFileSync(join(instance.directory, 'state/data-id'), 'utf8').trim();
  await editYaml(instance, (yaml) => yaml.set('data_id', dataId));
  const peopleCa = await makePeopleCa(instance);
  await reload(admin);
  await chargeCalendarLimits(instance);
  const fields = await sealFields(instance, 'A256GCM');

  // A bundle starts at the last `log.heads` entry before its period, which must not be archived.
  await admin.audit('GetCheckpoint', { commitHeads: true });
  await sleep(2);
  const from = new Date().toISOString();
  const sign = (key: string, message = MESSAGE) => payments.sign({ key, algorithm: 'ES256', message });
  await sign('mint/few');
  await sign('mint/few');
  await payments.signJwt({ key: 'mint/tokens', claims: { seq: 7 }, lifetimeSeconds: 300 });
  const { signature } = await sign('payments/jwt');
  const { ciphertext } = await payments.encrypt({ key: 'payments/data', plaintext: MESSAGE });
  const { mac } = await payments.mac({ key: 'payments/webhook', message: MESSAGE });

  const settle = (text: string) => sign('treasury/settlement', Buffer.from(text));
  const requestApproval = async (text: string) => (await refusal(settle(text))).metadata['approval']!;
  const usedApproval = await requestApproval('pay 100');
  await approve(release, instance, usedApproval, 'alice');
  const approved = await settle('pay 100');

  const { policyHash: policyBefore } = await admin.admin('ReloadPolicy', {});
  const policy = readFileSync(join(instance.directory, 'policy.yaml'), 'utf8');
  const changed = withLogins(policy.replace('within: 30d', 'within: 29d'), peopleCa);
  const utf16Policies = await leaveUtf16Policies(release, instance, changed);
  // After the policy change, which would have cancelled the request.
  const pending = await requestApproval('pay 200');
  const job = await runJob(instance);
  const retries = await leaveRetryRecords(instance);
  await leaveLogins(instance);
  const leaked = await freezeLeakedKey(instance);
  await leaveRenewalLines(release, instance);
  await holdDestruction(instance, doomed);
  const since060 = {
    renewalCaId,
    heldCiphertext: Buffer.from(doomed.get(DOOMED_KEYS.held)!).toString('base64'),
    v4Fields: await leaveVersion4Envelopes(release, instance),
    gatedUses: await leaveProofs(release, instance),
    waiting: await leaveWaitingApprovals(release, instance),
  };
  const underWay = await leaveWorkUnderWay(instance);
  // Only now, because `leaveWorkUnderWay` expects no other finding.
  const networksAndPins = await leaveNetworksAndPins(release, instance);
  await admin.admin('Freeze', { kind: 'workload', subject: BILLING, reason: 'a laptop' });
  await admin.admin('DrainToken', { token: 'b', reason: 'decommissioning' });
  const { checkpoint, verifierKey } = await admin.audit('GetCheckpoint', { fresh: true });
  const [last] = await entries(admin, {});
  return {
    commit,
    message: MESSAGE.toString('base64'),
    signature: Buffer.from(signature).toString('base64'),
    ciphertext: Buffer.from(ciphertext).toString('base64'),
    mac: Buffer.from(mac).toString('base64'),
    pending,
    policyBefore,
    checkpoint,
    verifierKey,
    entries: last!.leaf + 1,
    usedApproval,
    approvedLeaf: approved.log.leafIndex,
    underWay,
    job,
    retries,
    leaked,
    fields,
    since060,
    since070,
    utf16Policies,
    networksAndPins,
    from,
    to: new Date().toISOString(),
  };
}

/** Leaves a bound approval and a list approval half used, a ciphertext with a context, a wrong guess and a run's actor. */
async function runJob(instance: RunningInstance): Promise<JobRecord> {
  await using admin = await operator(instance);
  for (const key of ['job/bound', 'job/files'])
    await admin.admin('CreateKey', { key, purpose: 'sign', algorithms: ['ES256'] });
  for (const key of ['job/data', 'job/recovery'])
    await admin.admin('CreateKey', { key, purpose: 'encrypt', algorithms: ['A256GCM'] });

  await using job = await connectJob(instance);
  const approveAndUse = async (sign: () => ReturnType<typeof signBound>): Promise<UsedApproval> => {
    const refused = await refusal(sign());
    const id = refused.metadata['approval'];
    if (id === undefined) throw refused;
    await approve(release, instance, id, 'alice');
    return { id, leaf: (await sign()).log.leafIndex };
  };
  const bound = await approveAndUse(() => signBound(job));
  const list = await approveAndUse(() => signListed(job, 'a.tar'));
  const { ciphertext } = await job.encrypt({
    key: 'job/data',
    plaintext: MESSAGE,
    encryptionContext: ENCRYPTION_CONTEXT,
  });
  const { record } = await job.escrow({ ...ESCROW, secret: MESSAGE });
  await refusal(job.recover({ ...ESCROW, record, passcode: 'wrong' }));
  await using alicesJob = await connectJob(instance, ALICES_RUN);
  await alicesJob.identity();
  return {
    bound,
    list,
    ciphertext: Buffer.from(ciphertext).toString('base64'),
    escrow: Buffer.from(record).toString('base64'),
  };
}

async function leaveRetryRecords(instance: RunningInstance): Promise<RecordedRequest[]> {
  await using admin = await operator(instance);
  await using ledger = await workload(instance, 'ledger');
  const recorded: RecordedRequest[] = [];
  for (const { cost, operation, key } of RETRY_CASES) {
    await admin.admin('CreateKey', { key, ...LEDGER_KEYS[operation] });
    const request = { operation, key, requestId: `request for ${key}`, input: `input for ${key}` };
    if (cost === 'approval') {
      const refused = await refusal(send(ledger, request));
      if (refused.metadata['approval'] === undefined) throw refused;
      await approve(release, instance, refused.metadata['approval'], 'alice');
    }
    recorded.push({ ...request, leaf: (await send(ledger, request)).log.leafIndex });
  }
  return recorded;
}

/** Returns the CA's certificate. Unlike that of `client sso`, it lasts a century. */
async function makePeopleCa(instance: RunningInstance): Promise<string> {
  await using admin = await operator(instance);
  const key = 'people/ca';
  await admin.admin('CreateKey', { key, purpose: 'sign', algorithms: ['ES256'] });
  const { publicKeyPem } = (await admin.admin('GetKey', { key })).versions[0]!;
  shell(
    `set -e; cd "$1"
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=throwaway -keyout - -out - 2>/dev/null >throwaway.pem
    openssl x509 -new -force_pubkey <(echo "$2") -subj /CN=people -CA throwaway.pem -days 36500 -out people-ca.pem \\
      -extfile <(echo basicConstraints=critical,CA:true,pathlen:0; echo keyUsage=critical,keyCertSign; echo subjectKeyIdentifier=hash)
    rm throwaway.pem`,
    instance.directory,
    publicKeyPem,
  );
  await editYaml(instance, (yaml) => yaml.set('people_ca', { file: 'people-ca.pem', prefix: PEOPLE_PREFIX }));
  return readFileSync(join(instance.directory, 'people-ca.pem'), 'utf8');
}

function withLogins(policy: string, issuer: string): string {
  const people = [`${PEOPLE_PREFIX}/**`];
  const yaml = parseDocument(policy);
  yaml.addIn(['roles'], { id: 'people', members: people, allow: { methods: ['Admin.ListFreezes'] } });
  const when = 'request.x509.profile == "person"';
  yaml.addIn(['rules'], {
    id: 'logins',
    workloads: [JOB],
    keys: ['people/ca'],
    operations: ['sign-certificate'],
    certificate: { profiles: ['person'] },
    when,
  });
  const profile = {
    id: 'person',
    issuer,
    possession: 'none',
    names: { uri: [...people] },
    validity: { max: '36000d' },
    keyUsage: ['digitalSignature'],
    extKeyUsage: ['clientAuth', 'serverAuth'],
  };
  yaml.set('certificateProfiles', [...(yaml.toJS().certificateProfiles ?? []), profile]);
  return yaml.toString({ lineWidth: 0 });
}

/** Leaves two logins in `pki/`, and freezes the origin of one. */
async function leaveLogins(instance: RunningInstance): Promise<void> {
  for (const login of ['stolen', 'working'] as const) {
    const { publicKey, privateKey } = generateKeyPairSync('ec', {
      namedCurve: 'P-256',
      publicKeyEncoding: { type: 'spki', format: 'pem' },
      privateKeyEncoding: { type: 'pkcs8', format: 'pem' },
    });
    const actor = LOGIN_ACTORS[login];
    await using job = await connectJob(instance, { actor_id: actor, run_id: actor });
    const uris = [`${PEOPLE_PREFIX}/${login}`];
    const { pem } = await job.signCertificate({ key: 'people/ca', profile: 'person', publicKey, uris });
    await putFile(instance, `pki/${login}.key`, privateKey);
    await putFile(instance, `pki/${login}.crt`, pem);
    await listFreezesAs(instance, login);
  }
  await lastmile(
    instance,
    `freeze claim github:actor_id=${LOGIN_ACTORS.stolen} --reason stolen --as operator`,
  );
}

async function freezeLeakedKey(instance: RunningInstance): Promise<ReleaseRecord['leaked']> {
  const { certificatePem } = await issueSvid(instance, 'leaked', { spiffeId: LEDGER });
  await using thief = await workload(instance, 'ledger', svidOptions(instance, 'leaked'));
  const { log } = await thief.mac({ key: 'payments/webhook', message: MESSAGE });
  await lastmile(
    instance,
    `freeze credential ${instance.directory}/pki/leaked.crt --reason leaked --as operator`,
  );
  return {
    credentialKey: credentialKeyOf(new X509Certificate(certificatePem).publicKey),
    leaf: log.leafIndex,
  };
}

/** Leaves an open and an acknowledged finding, and a running and a paused rotation. */
async function leaveWorkUnderWay(instance: RunningInstance): Promise<WorkUnderWay> {
  await using admin = await operator(instance);
  await using billing = await workload(instance, 'billing');
  const raiseFinding = async (key: string): Promise<string> => {
    await refusal(billing.sign({ key, algorithm: 'ES256', message: MESSAGE }));
    for (;;) {
      const [finding] = (await admin.audit('ListFindings', {})).findings;
      if (finding !== undefined) return finding.id;
      await sleep(100);
    }
  };
  const acknowledgedFinding = await raiseFinding('decoy/one');
  await lastmile(instance, `findings acknowledge ${acknowledgedFinding} --reason drill --as operator`);
  const openFinding = await raiseFinding('decoy/two');

  for (const key of ['rotating/paused', 'rotating/running']) {
    await admin.admin('CreateKey', { key, purpose: 'sign', algorithms: ['ES256'] });
    await lastmile(instance, `keys rotate ${key} --overlap 3m --reason yearly --as operator`);
    while ((await admin.admin('ListRotations', {})).rotations.some(({ step }) => step !== 'activate'))
      await sleep(100);
  }
  await admin.admin('PauseRotation', { key: 'rotating/paused', reason: 'holidays' });
  return { openFinding, acknowledgedFinding };
}

function pack({ directory }: RunningInstance, record: object, name: string): void {
  writeFileSync(join(directory, 'made.json'), `${JSON.stringify(record, null, 2)}\n`);
  const parent = dirname(directory);
  // The signed audit log names the instance's temporary directory. It must not name a checkout.
  const leaks = spawnSync('grep', ['-rlF', '-e', checkout, '-e', ROOT, parent]);
  if (leaks.status !== 1)
    throw new Error(`these files contain a local path:\n${leaks.stdout}${leaks.stderr}`);
  for (const compressed of globSync(join(parent, '**/*.zst'))) {
    const content = zstdDecompressSync(readFileSync(compressed));
    if (content.includes(checkout) || content.includes(ROOT))
      throw new Error(`${compressed} contains a local path`);
  }
  const file = join(import.meta.dirname, `${name}.tar.gz`);
  shell('cd "$1" && tar --numeric-owner -cf - * | gzip -9n > "$2"', parent, file);
  process.stdout.write(`${file}\n`);
}

function shell(script: string, ...args: readonly string[]): string {
  return execFileSync('bash', ['-o', 'pipefail', '-c', script, 'bash', ...args], {
    cwd: ROOT,
    encoding: 'utf8',
  });
}
