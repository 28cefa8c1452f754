/** Measures a real signature's bytes on disk, and its CPU time with rollups and compression against a broker without. */

import { hash } from 'node:crypto';
import { appendFileSync, mkdtempDisposableSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { extname, join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { pathToFileURL } from 'node:url';
import type { LastmileClient } from '../../broker/client/client.ts';
import { MAIN, startInstance } from '../../test/fakes/instance/instance.ts';
import { issueSvid, operator, readProfile, workload } from '../../test/fakes/instance/instance-clients.ts';
import { editYaml } from '../../test/fakes/instance-config.ts';
import { brokerProcesses, cpuMs } from '../linux-processes.ts';
import { median } from '../statistics.ts';
import type { Row } from '../targets.ts';
import { medianRatioRows } from '../traces.ts';

const ROUNDS = Number(process.env['STORAGE_ROUNDS'] ?? 8);
/** The span of the smallest rollup, so that every round builds one. */
const CALLS = 16_384;
/** The brokers take turns this often, so that drift affects both equally. */
const TURN_CALLS = 2048;
const IN_FLIGHT = 64;
const WORKLOADS = Array.from({ length: 200 }, (_, i) => `service-${i}`);
const KEYS = ['jwt', 'webhooks', 'releases'];
const PATIENT = { deadlineMs: 60_000 };

const idOf = (name: string): string => `spiffe://example.org/ns/${name}/sa/api`;

export async function storageCostRows(
  signal: AbortSignal,
  _sized: unknown,
  program: string = MAIN,
): Promise<readonly Row[]> {
  await using stack = new AsyncDisposableStack();
  const scratch = stack.use(mkdtempDisposableSync(join(tmpdir(), 'lastmile-bench-')));
  const on = await startBroker(stack, program, 'zstd');
  const off = await startBroker(stack, withoutRollups(program, scratch.path), 'none');
  for (const broker of [on, off, on, off]) await broker.signTurn();

  const rounds: { on: number; off: number }[] = [];
  for (let round = 0; round < ROUNDS; round++) {
    const before = { on: await on.usedMs(), off: await off.usedMs() };
    for (let turn = 0; turn < CALLS / TURN_CALLS; turn++) {
      signal.throwIfAborted();
      for (const broker of turn % 2 === 0 ? [on, off] : [off, on]) await broker.signTurn();
    }
    rounds.push({ on: (await on.usedMs()) - before.on, off: (await off.usedMs()) - before.off });
  }
  const [compressed, plain] = [await on.finish(), await off.finish()];
  if (!compressed.hasRollups || plain.hasRollups) throw new Error('only the first broker must have rollups');
  return [
    { measure: 'audit_bytes_per_signature', value: compressed.log + compressed.index, unit: 'B' },
    { measure: 'audit_bytes_per_signature_index', value: compressed.index, unit: 'B' },
    { measure: 'audit_bytes_per_signature_plain', value: plain.log + plain.index, unit: 'B' },
    {
      measure: 'audit_storage_off_us',
      value: (1000 * median(rounds.map((ms) => ms.off))) / CALLS,
      unit: 'µs',
    },
    ...medianRatioRows(
      'audit_storage_cost',
      rounds.map((ms) => ms.on / ms.off),
    ),
  ];
}

/** Rollups have no setting, so this writes an entry point that disables them and then runs `program`. */
function withoutRollups(program: string, directory: string): string {
  const main = pathToFileURL(program);
  const rollups = new URL(`audit/query/index/rollups${extname(program)}`, main);
  const file = join(directory, 'main.mjs');
  writeFileSync(
    file,
    `(await import("${rollups}")).Rollups.prototype.update = async () => {};\nawait import("${main}");\n`,
  );
  return file;
}

async function startBroker(stack: AsyncDisposableStack, program: string, compression: string) {
  const instance = await startInstance({
    program,
    prepare: async (directory) => {
      await editYaml({ directory }, (yaml) => yaml.setIn(['audit', 'compression'], compression));
      for (const name of WORKLOADS)
        appendFileSync(
          join(directory, 'policy.yaml'),
          `\n  - { id: ${name}, workloads: ["${idOf(name)}"], keys: ["${name}/*"], operations: [sign] }\n`,
        );
    },
  });
  stack.defer(async () => void (await instance.stop()));
  const at = (...names: string[]): string => join(instance.directory, ...names);
  const admin = stack.use(await operator(instance));
  const signers: { client: LastmileClient; key: string }[] = [];
  for (const name of WORKLOADS) {
    await issueSvid(instance, name, { spiffeId: idOf(name) });
    const svid = {
      certificateFile: at(`pki/${name}.crt`),
      keyFile: at(`pki/${name}.key`),
      trustBundleFile: at(readProfile(instance, 'payments').trustBundle),
    };
    const client = stack.use(await workload(instance, 'payments', { svid }));
    for (const key of KEYS.map((use) => `${name}/${use}`)) {
      await admin.admin('CreateKey', { key, purpose: 'sign', algorithms: ['ES256'], tokens: ['a'] }, PATIENT);
      signers.push({ client, key });
    }
  }
  /** Leaves out write-ahead files and snapshots, which do not grow with the log. */
  const logBytes = (): number =>
    readdirSync(at('audit/tile'), { recursive: true, encoding: 'utf8' }).reduce(
      (sum, path) => sum + allocated(at('audit/tile', path)),
      0,
    );
  await admin.audit('GetCheckpoint', { fresh: true }, PATIENT);
  const setUpBytes = logBytes();
  let signed = 0;
  return {
    /** Distinct messages from evenly mixed workloads, which compress worst. */
    async signTurn(): Promise<void> {
      const end = signed + TURN_CALLS;
      const lane = async (): Promise<void> => {
        while (signed < end) {
          const message = hash('sha256', String(signed++), 'buffer');
          const { client, key } = signers[message.readUInt32BE() % signers.length]!;
          await client.sign({ key, algorithm: 'ES256', message }, PATIENT);
        }
      };
      await Promise.all(Array.from({ length: IN_FLIGHT }, lane));
    },
    /** Waits for publication and the detector, so that each round pays for its own entries. */
    async usedMs(): Promise<number> {
      await admin.audit('GetCheckpoint', { fresh: true }, PATIENT);
      await admin.audit('ListFindings', {}, PATIENT);
      return brokerProcesses(instance.pid).reduce((sum, { pid }) => sum + cpuMs(pid), 0);
    },
    async finish() {
      await instance.end();
      const file = at('state/audit-index.db');
      using db = new DatabaseSync(file);
      const hasRollups = db.prepare('SELECT 1 FROM rollups').get() !== undefined;
      return { log: (logBytes() - setUpBytes) / signed, index: allocated(file) / signed, hasRollups };
    },
  };
}

function allocated(path: string): number {
  return 512 * (statSync(path, { throwIfNoEntry: false })?.blocks ?? 0);
}
