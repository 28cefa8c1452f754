/**
 * Measures the full path to a simulated network HSM, on which every call on a session takes one round trip, including
 * `C_*Init` and `C_GenerateRandom`.
 */

import { execFile, execFileSync } from 'node:child_process';
import { readFileSync, rmSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { editYaml } from '../test/fakes/instance-config.ts';
import { VendorModule } from '../test/fakes/vendor-module.ts';
import { MODULE, makeDirectory, makeToken } from '../test/integration/pkcs11/soft-token.ts';
import { PLAINTEXT_BYTES } from './algorithms.ts';
import type { FullPathKey } from './bench-instance.ts';
import type { Sample } from './closed-loop.ts';
import { FullPath, type FullPathSample } from './full-path.ts';
import { cpuRows } from './report.ts';
import type { Load } from './scenarios.ts';
import { countOf, median, rate, ratio } from './statistics.ts';
import type { Row } from './targets.ts';

export interface NetworkSettings {
  readonly signal: AbortSignal;
  readonly program: string | undefined;
  /** The duration of each sample. */
  readonly seconds: number;
  readonly rounds: number;
}

export const FAR = { delayMicros: 10_000, sessions: 16, delayed: ['a', 'b'] } as const;
/** Token `b` stays plain SoftHSM2, so that one broker serves both sides of the ratio. */
const NEAR = { delayMicros: 2000, sessions: 32, delayed: ['a'] } as const;

interface Network {
  readonly delayMicros: number;
  readonly sessions: number;
  readonly delayed: readonly string[];
}

const LOAD: Load = { mode: 'unary', inFlight: 64 };
/** For each key, so that V8 has compiled the request path. */
const WARM_UP_SECONDS = 2;

export function keyOn(algorithm: 'ES256' | 'A256GCM', ...tokens: string[]): FullPathKey {
  return {
    key: `payments/bench/${algorithm.toLowerCase()}-${tokens.join('')}`,
    algorithm,
    verify: 'always',
    tokens,
  };
}

export async function networkHsmRows(settings: NetworkSettings): Promise<readonly Row[]> {
  // The generic profile expects the standard number for AES-KWP.
  const device = new VendorModule(MODULE, { aesKwpMechanism: 0x210b });
  try {
    return [...(await farRows(device, settings)), ...(await nearRows(device, settings))];
  } finally {
    device.remove();
  }
}

async function farRows(device: VendorModule, settings: NetworkSettings): Promise<readonly Row[]> {
  await using resources = new AsyncDisposableStack();
  const [one, two, aes] = [keyOn('ES256', 'a'), keyOn('ES256', 'a', 'b'), keyOn('A256GCM', 'a')];
  const direct = directClient(device, FAR.sessions, resources);
  const full = await openBroker(device, FAR, [one, two, aes], settings, resources);
  const samples = await inRounds(settings, {
    network_es256_direct: (seconds) => direct('ES256', seconds),
    network_es256: (seconds) => full.run(one, LOAD, seconds),
    network_two_tokens: (seconds) => full.run(two, LOAD, seconds),
    // Longer, because the 64 encryptions that are half done when the clock stops are 4% of a 2-second sample.
    network_a256gcm_direct: (seconds) => direct('A256GCM', 2 * seconds),
    network_a256gcm: (seconds) => full.run(aes, LOAD, 2 * seconds),
    network_a256gcm_encrypt_only: (seconds) => direct('A256GCM-unchecked', 2 * seconds),
  });
  const cpuUse = median((samples.network_two_tokens as FullPathSample[]).map(cpuUseOf));
  return [
    ...rateRows(samples),
    ratioRow('network_es256_vs_direct', samples.network_es256, samples.network_es256_direct),
    ratioRow('network_a256gcm_vs_direct', samples.network_a256gcm, samples.network_a256gcm_direct),
    ratioRow(
      'network_a256gcm_vs_encrypt_only',
      samples.network_a256gcm,
      samples.network_a256gcm_encrypt_only,
    ),
    ratioRow('network_two_tokens_vs_one', samples.network_two_tokens, samples.network_es256),
    { measure: 'network_two_tokens_cpu_use', value: cpuUse, unit: 'ratio' },
  ];
}

async function nearRows(device: VendorModule, settings: NetworkSettings): Promise<readonly Row[]> {
  await using resources = new AsyncDisposableStack();
  const [delayed, plain] = [keyOn('ES256', 'a'), keyOn('ES256', 'b')];
  const full = await openBroker(device, NEAR, [delayed, plain], settings, resources);
  const samples = await inRounds(settings, {
    network_softhsm: (seconds) => full.run(plain, LOAD, seconds),
    network_2ms: (seconds) => full.run(delayed, LOAD, seconds),
  });
  return [
    ...rateRows(samples),
    ratioRow('network_2ms_vs_softhsm', samples.network_2ms, samples.network_softhsm),
    ...Object.entries(samples).flatMap(([name, taken]) => cpuRows(name, taken as FullPathSample[])),
  ];
}

/** Puts the `delayed` tokens behind `device`. */
export async function configureTokens(
  directory: string,
  device: VendorModule,
  { sessions, delayed }: Network,
): Promise<void> {
  await editYaml({ directory }, (yaml) => {
    for (const [index, name] of ['a', 'b'].entries()) {
      const set = (path: string[], value: unknown) => yaml.setIn(['tokens', index, ...path], value);
      set(['sessions'], sessions);
      set(['module'], MODULE);
      if (!delayed.some((token) => token === name)) continue;
      set(['module'], device.module);
      set(['profile'], 'generic');
      // SoftHSM2 then signs with the same OpenSSL as under its own profile.
      // It also hides the length of a secret key that it has unwrapped, such as a replica.
      set(['overrides'], { deep_bind: false, key_wrap: { hides_unwrapped_length: true } });
      for (const [variable, value] of Object.entries(device.environment))
        set(['environment', variable], value);
    }
  });
}

/** Sets the delay last, to keep startup, key generation and warm-up short. */
export async function openBroker(
  device: VendorModule,
  network: Network,
  keys: readonly FullPathKey[],
  { program }: Pick<NetworkSettings, 'program'>,
  resources: AsyncDisposableStack,
): Promise<FullPath> {
  const configure = (directory: string) => configureTokens(directory, device, network);
  device.set({ delayMicros: undefined });
  const full = resources.adopt(await FullPath.open(program, configure, keys), (open) => open.close());
  for (const key of keys) await full.run(key, LOAD, WARM_UP_SECONDS);
  device.set({ delayMicros: network.delayMicros });
  // The broker routes by the latency that it has seen, so let it see the new one.
  for (const key of keys) await full.run(key, LOAD, WARM_UP_SECONDS / 4);
  return full;
}

/** Compiles direct-client.c in `directory`, and returns the program's path. */
export function compileDirectClient(directory: string): string {
  const client = join(directory, 'direct-client');
  const source = fileURLToPath(new URL('direct-client.c', import.meta.url));
  const headers = fileURLToPath(new URL('../node_modules/pkcs11js/includes', import.meta.url));
  execFileSync('gcc', ['-O2', `-I${headers}`, '-o', client, source, '-ldl', '-lpthread']);
  return client;
}

/** Gives direct-client.c a token of its own, and returns a function that takes one sample. */
function directClient(
  device: VendorModule,
  sessions: number,
  resources: AsyncDisposableStack,
): (algorithm: 'ES256' | 'A256GCM' | 'A256GCM-unchecked', seconds: number) => Promise<Sample> {
  const directory = resources.adopt(makeDirectory(), (path) =>
    rmSync(path, { recursive: true, force: true }),
  );
  const pin = readFileSync(makeToken(directory, 'direct').pinFile, 'utf8').trim();
  const client = compileDirectClient(directory);
  const options = { cwd: directory, env: { SOFTHSM2_CONF: 'softhsm2.conf', ...device.environment } };
  return async (algorithm, seconds) => {
    const args = [device.module, pin, algorithm, sessions, seconds, PLAINTEXT_BYTES].map(String);
    const { stdout } = await promisify(execFile)(client, args, options);
    return { operations: Number(stdout), seconds, latenciesMs: new Float64Array(), failures: {} };
  };
}

/** @throws Error if a request fails */
export async function inRounds<Name extends string>(
  { signal, seconds, rounds }: NetworkSettings,
  scenarios: Record<Name, (seconds: number) => Promise<Sample>>,
): Promise<Record<Name, Sample[]>> {
  const samples = {} as Record<Name, Sample[]>;
  for (let round = 0; round < rounds; round += 1) {
    for (const name of Object.keys(scenarios) as Name[]) {
      signal.throwIfAborted();
      const sample = await scenarios[name](seconds);
      if (countOf(sample.failures) > 0)
        throw new Error(`${name}: requests failed: ${JSON.stringify(sample.failures)}`);
      samples[name] = [...(samples[name] ?? []), sample];
    }
  }
  return samples;
}

export function rateRows(samples: Record<string, readonly Sample[]>): readonly Row[] {
  return Object.entries(samples).map(([name, taken]) => ({
    measure: `${name}_ops_per_s`,
    value: median(taken.map(rate)),
    unit: '1/s',
  }));
}

export function ratioRow(measure: string, path: readonly Sample[], baseline: readonly Sample[]): Row {
  return { measure, value: ratio(path, baseline), unit: 'ratio' };
}

/** Returns the share of the machine's CPU time that the broker's processes and the client used. */
function cpuUseOf(sample: FullPathSample): number {
  const micros = Object.values(sample.cpuUsPerOperation).reduce((sum, part) => sum + part, 0);
  return (micros * rate(sample)) / 1e6 / availableParallelism();
}
