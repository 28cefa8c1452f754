// @module-tag heavy

import { X509Certificate } from 'node:crypto';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { compilePolicy } from '../../../policy/decide/compile.ts';
import { checkPolicy } from '../../../policy/load/check.ts';
import { loadConfig } from '../config/config.ts';
import { ADMINISTRATOR, AUDITOR, CLIENTS, DEMO_KEYS } from './demo-identities.ts';
import { createInstance, hasInstance, type InstanceOptions, type PreparedToken } from './instance.ts';
import { findSoftHsm2 } from './module-path.ts';

const NOW = Date.UTC(2030, 0, 15);
const PORTS = { workloadsPort: 17443, controlPort: 17444 };

let parent: string;
let directory: string;
beforeEach(() => {
  parent = mkdtempSync(join(tmpdir(), 'lastmile-init-'));
  directory = join(parent, 'instance');
});
afterEach(() => rmSync(parent, { recursive: true }));

function options(overrides: Partial<InstanceOptions> = {}): InstanceOptions {
  return {
    directory,
    tokens: [{ name: 'a' }, { name: 'b' }],
    module: '/usr/lib/softhsm/libsofthsm2.so',
    now: NOW,
    initialiseToken: async () => undefined,
    createKeys: async () => undefined,
    ...overrides,
  };
}

function filesBelow(path: string): string[] {
  return readdirSync(path, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name));
}

describe('createInstance', () => {
  test('creates files and directories with owner-only permissions', async () => {
    await createInstance(options());
    expect(statSync(directory).mode & 0o777).toBe(0o700);
    const files = filesBelow(directory);
    expect(files.length).toBeGreaterThan(20);
    for (const file of files) expect([file, statSync(file).mode & 0o077]).toEqual([file, 0]);
    for (const name of [
      'pki',
      'client',
      'secrets',
      'tokens',
      'tokens/a',
      'tokens/a/objects',
      'state',
      'audit',
    ]) {
      expect([name, statSync(join(directory, name)).mode & 0o777]).toEqual([name, 0o700]);
    }
    expect(readdirSync(parent)).toEqual(['instance']);
  });

  test('initialises each token with unique PINs, and uses a relative token directory in softhsm2.conf', async () => {
    const tokens: PreparedToken[] = [];
    const pins: string[] = [];
    await createInstance(
      options({
        initialiseToken: async (token) => {
          tokens.push(token);
          pins.push(readFileSync(token.pinFile, 'utf8'), readFileSync(token.soPinFile, 'utf8'));
        },
      }),
    );
    expect(tokens.map((token) => [token.name, token.label])).toEqual([
      ['a', 'lastmile-a'],
      ['b', 'lastmile-b'],
    ]);
    expect(new Set(pins).size).toBe(4);
    for (const pin of pins) expect(pin).toMatch(/^\d{16}$/);
    expect(readFileSync(join(directory, 'tokens/a/softhsm2.conf'), 'utf8')).toContain(
      'directories.tokendir = objects\n',
    );
  });

  test('writes no absolute instance paths that a rename would break', async () => {
    await createInstance(options());
    for (const file of filesBelow(directory))
      expect([file, readFileSync(file, 'utf8').includes(parent)]).toEqual([file, false]);
  });

  test('writes a profile for each client that references existing files', async () => {
    await createInstance(options({ ...PORTS }));
    for (const name of ['payments', 'billing', 'operator', 'auditor']) {
      const profile = JSON.parse(readFileSync(join(directory, 'client', `${name}.json`), 'utf8')) as Record<
        string,
        string
      >;
      expect(profile).toMatchObject({
        target: '127.0.0.1:17443',
        control: '127.0.0.1:17444',
        brokerId: 'spiffe://example.org/lastmile/broker',
        brokerDnsName: 'lastmile.internal',
      });
      for (const file of ['certificate', 'key', 'trustBundle']) {
        expect(existsSync(join(directory, profile[file] ?? ''))).toBe(true);
      }
    }
  });

  test("puts the broker's DNS name only in the broker's certificate", async () => {
    await createInstance(options());
    const named = readdirSync(join(directory, 'pki'))
      .filter((file) => file.endsWith('.crt'))
      .filter(
        (file) =>
          new X509Certificate(readFileSync(join(directory, 'pki', file))).checkHost('lastmile.internal') !==
          undefined,
      );
    expect(named).toEqual(['broker.crt']);
  });

  test('writes a configuration that loads, with the ports and both tokens in it', async () => {
    const module = join(parent, 'libsofthsm2.so');
    writeFileSync(module, '');
    await createInstance(options({ ...PORTS, uidBase: 70000, module }));
    const config = loadConfig(join(directory, 'lastmile.yaml'));
    expect(config).toMatchObject({
      profile: 'development',
      listen: { workloads: { host: '127.0.0.1', port: 17443 }, control: { host: '127.0.0.1', port: 17444 } },
      isolation: { mode: 'auto', uidBase: 70000 },
    });
    // Its own ports suggest a second instance, which must not compete for the default port of the pages.
    expect(config.listen.pages).toMatchObject({ name: 'localhost', address: { host: '127.0.0.1', port: 0 } });
    expect(config.tokens).toMatchObject([
      {
        name: 'a',
        label: 'lastmile-a',
        module,
        pin: { kind: 'file', path: join(directory, 'secrets/token-a.pin') },
      },
      { name: 'b', label: 'lastmile-b', module, directory: join(directory, 'tokens/b') },
    ]);
  });

  test('a development instance cannot be loaded as a production configuration', async () => {
    const module = join(parent, 'libsofthsm2.so');
    writeFileSync(module, '');
    await createInstance(options({ module }));
    const path = join(directory, 'lastmile.yaml');
    const text = readFileSync(path, 'utf8');
    writeFileSync(
      path,
      text.replace('profile: development', 'profile: production').replace('mode: auto', 'mode: users'),
    );
    expect(() => loadConfig(path)).toThrow(/made for development/);
    rmSync(join(directory, 'pki', 'DEVELOPMENT'));
    expect(() => loadConfig(path)).toThrow(/development root/);
  });

  test('writes a warning-free policy that grants each demo key only to its workload', async () => {
    await createInstance(options());
    const bytes = readFileSync(join(directory, 'policy.yaml'));
    const policyOptions = { administrators: [ADMINISTRATOR] };
    expect(checkPolicy(bytes, policyOptions)).toMatchObject({ issues: [], warnings: [] });
    const policy = compilePolicy(bytes, { ...policyOptions, hash: 'sha256:00' });
    const operation = { sign: 'sign', encrypt: 'decrypt', mac: 'mac' } as const;
    const built: { readonly [key: string]: 'sign-certificate' | 'sign-dsse' } = {
      'payments/ca': 'sign-certificate',
      'payments/statements': 'sign-dsse',
    };
    const forRoot = {
      now: 0,
      clockDoubtMs: 0,
      bytes: 0,
      content: 'typed',
      version: 0,
      evidence: [],
      peerAddress: '',
      typed: { type: 'x509', facts: { profile: 'root' } },
    } as const;
    for (const { key, purpose, algorithms } of DEMO_KEYS) {
      for (const { name, spiffeId } of CLIENTS) {
        const query = {
          spiffeId,
          key,
          operation: built[key] ?? operation[purpose],
          algorithm: algorithms[0] ?? '',
          decisionInputs: key === 'payments/ca' ? forRoot : undefined,
        };
        expect([name, key, policy.decide(query).effect]).toEqual([
          name,
          key,
          key.startsWith(`${name}/`) ? 'allow' : 'deny',
        ]);
      }
    }
    expect(policy.decideMethod({ spiffeId: AUDITOR, method: 'Audit.Query' }).effect).toBe('allow');
    expect(policy.decideMethod({ spiffeId: AUDITOR, method: 'Admin.Freeze' }).effect).toBe('deny');
  });

  test('leaves no files behind if key creation fails, so that a second attempt succeeds', async () => {
    const failing = options({ createKeys: () => Promise.reject(new Error('the token is full')) });
    await expect(createInstance(failing)).rejects.toThrow('the token is full');
    expect(readdirSync(parent)).toEqual([]);
    await createInstance(options());
    expect(await hasInstance(directory)).toBe(true);
  });

  test('starts over after a crashed init, but does not disturb a running one', async () => {
    const unfinished = `${directory}.unfinished`;
    mkdirSync(join(unfinished, 'pki'), { recursive: true });
    writeFileSync(join(unfinished, 'pki', 'half-written'), 'x');
    writeFileSync(join(unfinished, 'init.pid'), `${process.ppid}\n`);
    await expect(createInstance(options())).rejects.toMatchObject({ reason: 'ANOTHER_INIT' });
    expect(existsSync(join(unfinished, 'pki', 'half-written'))).toBe(true);

    // This exceeds Linux's largest process id, so it stands for a dead process.
    writeFileSync(join(unfinished, 'init.pid'), '4194305\n');
    await createInstance(options());
    expect(existsSync(join(directory, 'pki', 'half-written'))).toBe(false);
    expect(readdirSync(parent)).toEqual(['instance']);
  });

  describe('existing content at `<directory>.unfinished`, where init builds the instance', () => {
    const kept = async (make: (unfinished: string) => string): Promise<void> => {
      const file = make(`${directory}.unfinished`);
      const before = readFileSync(file, 'utf8');
      await expect(createInstance(options())).rejects.toMatchObject({ reason: 'DIRECTORY_NOT_EMPTY' });
      expect(readFileSync(file, 'utf8')).toBe(before);
    };
    const put = (place: string, name: string): string => {
      mkdirSync(place, { recursive: true });
      writeFileSync(join(place, name), 'irreplaceable');
      return join(place, name);
    };

    test('preserves an unrelated directory', () => kept((unfinished) => put(unfinished, 'thesis.txt')));

    test('is not deleted if it is a complete instance that a user moved to that path', () =>
      kept((unfinished) => {
        put(unfinished, 'lastmile.yaml');
        return put(join(unfinished, 'tokens'), 'key');
      }));

    test("preserves a crashed init's directory that contains user files", () =>
      kept((unfinished) => {
        const file = put(unfinished, 'notes');
        writeFileSync(join(unfinished, 'init.pid'), '4194305\n');
        return file;
      }));

    test('does not delete the directory if its init.pid file holds no valid process ID', () =>
      kept((unfinished) => {
        put(unfinished, 'init.pid');
        return put(join(unfinished, 'state'), 'state.db');
      }));

    test('preserves a regular file', () =>
      kept((unfinished) => {
        writeFileSync(unfinished, 'irreplaceable');
        return unfinished;
      }));

    test('proceeds if the directory is empty', async () => {
      mkdirSync(`${directory}.unfinished`);
      await createInstance(options());
      expect(readdirSync(parent)).toEqual(['instance']);
    });
  });

  test('does not modify an existing instance', async () => {
    await createInstance(options());
    const before = filesBelow(directory).map((file) => [file, readFileSync(file, 'utf8')]);
    await expect(createInstance(options())).rejects.toMatchObject({ reason: 'INSTANCE_EXISTS' });
    expect(filesBelow(directory).map((file) => [file, readFileSync(file, 'utf8')])).toEqual(before);
  });

  test('with the `replace` option, moves the existing instance to a timestamped directory and creates a new one', async () => {
    await createInstance(options());
    const pin = readFileSync(join(directory, 'secrets/token-a.pin'), 'utf8');
    const { replaced } = await createInstance(options({ replace: true }));
    expect(replaced).toBe(`${directory}.2030-01-15T000000Z`);
    expect(readFileSync(join(replaced ?? '', 'secrets/token-a.pin'), 'utf8')).toBe(pin);
    expect(readFileSync(join(directory, 'secrets/token-a.pin'), 'utf8')).not.toBe(pin);
  });

  test('rejects a directory with unrelated files, and accepts an empty one', async () => {
    mkdirSync(directory);
    writeFileSync(join(directory, 'thesis.txt'), 'irreplaceable');
    await expect(createInstance(options({ replace: true }))).rejects.toMatchObject({
      reason: 'DIRECTORY_NOT_EMPTY',
    });
    rmSync(join(directory, 'thesis.txt'));
    await createInstance(options());
    expect(await hasInstance(directory)).toBe(true);
  });
});

describe('findSoftHsm2', () => {
  test('returns the first existing path, or lists the paths searched', () => {
    const here = join(parent, 'libsofthsm2.so');
    expect(() => findSoftHsm2([here])).toThrow(`is in none of ${here}`);
    writeFileSync(here, '');
    expect(findSoftHsm2([join(parent, 'missing.so'), here])).toBe(here);
  });
});
