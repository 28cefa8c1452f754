import { appendFile, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { parse } from 'yaml';
import type { ConnectOptions } from '../broker/client/client.ts';
import { connectControl } from '../broker/client/control-client.ts';
import { type RunningInstance, startInstance } from '../test/fakes/instance/instance.ts';
import type { FullPathAlgorithm } from './algorithms.ts';

/** Starts a `lastmile init` instance with the benchmark keys and the policy of a large organisation. */

const BROKER_ID = 'spiffe://example.org/lastmile/broker';
const WORKLOAD = 'spiffe://example.org/ns/payments/sa/api';
export const OTHER_RULES = 1000;

export interface FullPathKey {
  readonly key: string;
  readonly algorithm: FullPathAlgorithm;
  readonly verify: 'always' | 'never';
  /** Defaults to both tokens. */
  readonly tokens?: readonly string[];
}

/** RSA and Ed25519 do not allow `verify: never`, because one faulty signature can leak such a key. */
export const FULL_PATH_KEYS = [
  { key: 'payments/bench/es256', algorithm: 'ES256', verify: 'always' },
  { key: 'payments/bench/es256-unverified', algorithm: 'ES256', verify: 'never' },
  { key: 'payments/bench/ed25519', algorithm: 'Ed25519', verify: 'always', tokens: ['a', 'b'] },
  { key: 'payments/bench/rs256', algorithm: 'RS256', verify: 'always' },
  { key: 'payments/bench/a256gcm', algorithm: 'A256GCM', verify: 'always' },
  { key: 'payments/bench/es384', algorithm: 'ES384', verify: 'always' },
] as const satisfies readonly FullPathKey[];

/** A key that exists but that the benchmark workload may not use. */
export const FORBIDDEN_KEY = 'billing/invoices';
/** A nonexistent key whose name has the same length as `FORBIDDEN_KEY`. */
export const UNKNOWN_KEY = 'billing/invented';
/** A nonexistent key that the workload's rule matches. */
export const UNKNOWN_KEY_WITHIN_RULES = 'payments/bench/x';

const CREATE_KEY_LIMIT_MS = 30_000;

/** @param program the `lastmile` program to run, such as a build; defaults to this source tree */
export async function startBenchInstance(
  program?: string,
  alsoPrepare?: (directory: string) => Promise<void>,
  keys: readonly FullPathKey[] = FULL_PATH_KEYS,
): Promise<RunningInstance> {
  const prepare = (directory: string) => addRules(directory).then(() => alsoPrepare?.(directory));
  const instance = await startInstance({ prepare, program });
  try {
    await using operator = await connectControl(connection(instance, 'operator'));
    for (const { key, algorithm, verify, tokens = [] } of keys) {
      const purpose = algorithm === 'A256GCM' ? 'encrypt' : 'sign';
      const request = { key, purpose, algorithms: [algorithm], verify, tokens: [...tokens] };
      await operator.admin('CreateKey', request, { deadlineMs: CREATE_KEY_LIMIT_MS });
    }
    return instance;
  } catch (error) {
    await instance.stop();
    throw new Error(`the instance is not ready to be measured:\n${instance.output()}`, { cause: error });
  }
}

/** @param name one of the instance's client profiles */
export function connection(instance: RunningInstance, name: 'payments' | 'operator'): ConnectOptions {
  const { directory, workloadsPort, controlPort } = instance;
  return {
    target: `127.0.0.1:${name === 'operator' ? controlPort : workloadsPort}`,
    brokerId: BROKER_ID,
    svid: {
      certificateFile: join(directory, 'pki', `${name}.crt`),
      keyFile: join(directory, 'pki', `${name}.key`),
      trustBundleFile: join(directory, 'pki', 'ca.crt'),
    },
  };
}

async function addRules(directory: string): Promise<void> {
  const file = join(directory, 'policy.yaml');
  // This build may refuse the policy that another build has written.
  const countRules = async (): Promise<number> => parse(await readFile(file, 'utf8')).rules.length;
  const before = await countRules();
  await appendFile(file, benchRules());
  const added = (await countRules()) - before;
  if (added !== OTHER_RULES + 1) throw new Error(`${added} rules were added, not ${OTHER_RULES + 1}`);
}

/** Returns YAML to append to `rules:`. */
export function benchRules(): string {
  const own = rule('bench', WORKLOAD, ['payments/bench/*'], 'sign, verify, encrypt, decrypt');
  return [own, ...Array.from({ length: OTHER_RULES }, (_, number) => otherRule(number))].join('');
}

/**
 * Cycles through four kinds of rule: another workload, a namespace, a wildcard namespace, and the benchmark workload
 * itself.
 */
function otherRule(number: number): string {
  const id = `house-${number}`;
  const operations = 'sign, verify';
  switch (number % 4) {
    case 0:
      return rule(id, `spiffe://example.org/ns/team-${number}/sa/api`, [`team-${number}/*`], operations);
    case 1:
      return rule(
        id,
        `spiffe://example.org/ns/team-${number}/sa/*`,
        [`team-${number}/jwt`, `team-${number}/shared/**`],
        operations,
      );
    case 2:
      return rule(id, `spiffe://example.org/ns/*/sa/worker-${number}`, ['shared/**'], operations);
    default:
      return rule(id, WORKLOAD, [`payments/ledger-${number}`], operations);
  }
}

export function rule(id: string, workload: string, keys: readonly string[], operations: string): string {
  const quoted = keys.map((key) => JSON.stringify(key)).join(', ');
  return `
  - id: ${id}
    workloads: [${JSON.stringify(workload)}]
    keys: [${quoted}]
    operations: [${operations}]
`;
}
