// @module-tag heavy

import { execFileSync } from 'node:child_process';
import {
  chmodSync,
  chownSync,
  mkdirSync,
  mkdtempSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { ConfigError, type LastmileConfig, loadConfig, parseConfig } from '../../server/config/config.ts';
import { configuredPathProblem } from './file-checks.ts';
import type { ConfiguredPath } from './paths.ts';

/** A production configuration with every kind of path, each in its own directory. */
const WHOLE = `version: 1
profile: production
trust_domain: example.org
trust_bundle: bundle/ca.pem
broker: { certificate: certificate/broker.pem, key: key/broker.key }
listen:
  pages: { name: approvals.example.org, certificate: pages/pages.pem, key: pages-key/pages.key }
administrators: ["spiffe://example.org/operator/alice"]
policy: policy/policy.yaml
state: state/state
audit: { directory: log/log, origin: example.org/lastmile }
courier:
  destinations:
    - { name: a, webhook: { url: "https://a.example", secret: { file: secret/a }, ca: roots/ca.pem } }
    - { name: b, webhook: { url: "https://b.example", secret: { credential: webhook } } }
    - { name: c, hook: [HERE/hook/page, --now] }
tokens:
  - { name: a, module: HERE/module/a.so, label: a, pin: { file: pin/a }, directory: token/a, environment: { CONF: ../../variable/a.conf } }
  - { name: b, module: HERE/module/b.so, label: b, pin: { credential: pin-b } }
  - { name: c, module: HERE/module/c.so, label: c, pin: { command: [HERE/command/pin, c] } }
reconciliation: { tokens: [{ name: a, log: hsm/a.log }] }
telemetry: { metrics_file: metrics/lastmile.prom }
`;

let directory: string;
let config: LastmileConfig;
const at = (...names: string[]): string => join(directory, ...names);
const load = (): string[] => {
  try {
    loadConfig(at('lastmile.yaml'));
    return [];
  } catch (error) {
    if (error instanceof ConfigError)
      return error.issues.map(({ message }) => message.replaceAll(directory, ''));
    throw error;
  }
};
const isDirectory = ({ kind }: ConfiguredPath): boolean => kind.endsWith('-directory');
const isSecret = ({ kind }: ConfiguredPath): boolean => /key|pin$|secret|credential/.test(kind);

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'lastmile-places-'));
  vi.stubEnv('CREDENTIALS_DIRECTORY', at('credentials'));
  const text = WHOLE.replaceAll('HERE', directory);
  writeFileSync(at('lastmile.yaml'), text);
  config = parseConfig(new TextEncoder().encode(text), { file: at('lastmile.yaml') });
  for (const place of config.places) {
    if (place.path === directory) continue;
    mkdirSync(dirname(place.path), { recursive: true, mode: 0o755 });
    if (isDirectory(place)) mkdirSync(place.path, { mode: 0o700 });
    else writeFileSync(place.path, text, { mode: isSecret(place) ? 0o600 : 0o644 });
    if (place.kind === 'metrics') rmSync(place.path);
  }
  const root = [
    '-x509',
    '-newkey',
    'ec',
    '-pkeyopt',
    'ec_paramgen_curve:P-256',
    '-nodes',
    '-subj',
    '/CN=Example',
  ];
  execFileSync('openssl', ['req', ...root, '-keyout', '/dev/null', '-out', at('bundle/ca.pem')], {
    stdio: 'ignore',
  });
});
afterEach(() => {
  vi.unstubAllEnvs();
  vi.restoreAllMocks();
  rmSync(directory, { recursive: true });
});

/** Paths with a dedicated parent directory, so that a test can make them unsafe one at a time. */
const own = (): readonly ConfiguredPath[] =>
  config.places.filter(({ path }) => dirname(path) !== directory && path !== directory);

describe('file permission checks in production', () => {
  test('accepts a configuration whose paths the broker owns', () => {
    expect(load()).toEqual([]);
    expect(own().map(({ key }) => key)).toHaveLength(22);
  });

  test.each([0o777, 0o775, 0o757])(
    'rejects a configured path whose parent directory others can write to (mode %o), unless the directory is sticky',
    (mode) => {
      for (const place of own()) {
        const above = dirname(place.path);
        chmodSync(above, mode);
        const found = load();
        // The metrics directory may be writable by the group that reads the metrics.
        if (place.kind === 'metrics' && mode === 0o775) expect(found, place.key).toEqual([]);
        else {
          expect(found, place.key).toHaveLength(1);
          expect(found[0], place.key).toContain(
            `${above.slice(directory.length)} can be changed by others (mode 0${mode.toString(8)})`,
          );
          expect(found[0], place.key).toContain(`run \`chmod go-w ${above.slice(directory.length)}\``);
        }
        chmodSync(above, 0o1777);
        expect(load(), `${place.key}, sticky`).toEqual([]);
        chmodSync(above, 0o755);
      }
    },
  );

  test('rejects each path that is group- or world-writable', () => {
    for (const place of own()) {
      if (place.kind === 'metrics') continue;
      for (const mode of [0o666, 0o664, 0o622]) {
        chmodSync(place.path, isDirectory(place) ? mode | 0o111 : mode);
        expect(load().join('\n'), place.key).toMatch(/can be (read or )?changed by others/);
      }
      chmodSync(place.path, isDirectory(place) ? 0o700 : 0o600);
      expect(load(), place.key).toEqual([]);
    }
  });

  test('reports a writable common ancestor once, for the first affected path', () => {
    chmodSync(directory, 0o777);
    const found = load();
    expect(found).toHaveLength(1);
    expect(found[0]).toContain('which lets them replace /lastmile.yaml');
  });

  test('rejects a writable directory that holds a symlink or its target', () => {
    for (const name of ['hidden', 'open']) mkdirSync(at(name));
    renameSync(at('policy/policy.yaml'), at('hidden/policy.yaml'));
    symlinkSync('../hidden/policy.yaml', at('policy/policy.yaml'));
    expect(load()).toEqual([]);
    chmodSync(at('hidden'), 0o777);
    expect(load()).toMatchObject([expect.stringContaining('/hidden can be changed by others')]);
    chmodSync(at('hidden'), 0o755);
    renameSync(at('pin/a'), at('hidden/pin'));
    symlinkSync('../open/link', at('pin/a'));
    symlinkSync('../hidden/pin', at('open/link'));
    expect(load()).toEqual([]);
    chmodSync(at('open'), 0o777);
    expect(load()).toMatchObject([expect.stringContaining('/open can be changed by others')]);
  });

  test('rejects a path or parent directory owned by another user', () => {
    for (const place of own()) {
      for (const path of [dirname(place.path), place.path]) {
        if (place.kind === 'metrics' && path === place.path) continue;
        const restore = giveAway(path);
        const found = load().join('\n');
        restore();
        if (place.kind === 'metrics') expect(found, place.key).not.toContain('/metrics');
        else expect(found, place.key).toMatch(/belongs to user \d+, who can (replace|change it|read it)/);
      }
    }
  });

  test('lets a token worker own its token directory but not its module', () => {
    const worker = config.isolation.uidBase + 12;
    const [directoryOf, module] = ['token-directory', 'module'].map((kind) =>
      own().find((place) => place.kind === kind),
    ) as [ConfiguredPath, ConfiguredPath];
    for (const [place, isFine] of [
      [directoryOf, true],
      [module, false],
    ] as const) {
      const restore = giveAway(place.path, worker);
      // Without root, the test fakes its own UID instead of changing the owner, so this check needs root.
      if (process.getuid?.() === 0)
        expect(configuredPathProblem(place, config) === undefined, place.key).toBe(isFine);
      restore();
    }
  });

  test('skips the checks in the development profile', () => {
    for (const place of own()) chmodSync(dirname(place.path), 0o777);
    writeFileSync(
      at('lastmile.yaml'),
      WHOLE.replace('profile: production', 'profile: development').replaceAll('HERE', directory),
    );
    expect(load()).toEqual([]);
  });

  test('detects a private key file that becomes group-readable or is deleted after an earlier check passed', () => {
    const key = own().find(({ kind }) => kind === 'private-key') as ConfiguredPath;
    expect(configuredPathProblem(key, config)).toBeUndefined();
    chmodSync(key.path, 0o640);
    expect(configuredPathProblem(key, config)).toContain('can be read or changed by others');
    rmSync(key.path);
    expect(configuredPathProblem(key, config)).toBe(`there is no file ${key.path}`);
  });
});

/** Gives a path to another user. Without root, fakes this process's UID instead. Returns a function that undoes it. */
function giveAway(path: string, uid = 4711): () => void {
  const own_ = process.getuid?.() ?? 0;
  if (own_ === 0) {
    chownSync(path, uid, 0);
    return () => chownSync(path, 0, 0);
  }
  const spy = vi.spyOn(process, 'getuid').mockReturnValue(uid === 4711 ? 4712 : 4711);
  return () => spy.mockRestore();
}

test('does not quote the name of a PIN file that cannot be examined, because it may be the PIN', () => {
  symlinkSync('loop', at('loop'));
  const place = { kind: 'pin', key: 'tokens[0].pin.file', yaml: [], path: at('loop', '739104') } as const;
  expect(configuredPathProblem(place, config)).toBe('the PIN file is a loop of symbolic links');
});
