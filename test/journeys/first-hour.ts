/** An operator's first hour with a new device, on the vendor's real PKCS#11 module. Each test builds on those before it. */

import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest';
import type { DoctorReport } from '../../broker/cli/shared/doctor-report.ts';
import type { DeviceKey } from './devices/device-key.ts';
import type { MockDevice } from './devices/mock-device.ts';
import { eventually, Site } from './harness/site.ts';
import { type Token, tokenOptions, vendorToken } from './harness/tokens.ts';

export const CURVES = ['ES256', 'ES384', 'ES512', 'Ed25519'];
export const RSA = ['RS256', 'RS384', 'RS512', 'PS256', 'PS384', 'PS512', 'RSA-OAEP-256'];
export const HMAC = ['HS256', 'HS384', 'HS512'];

/** The algorithms that the vendor's page lists as supported. */
interface Promises {
  readonly creates: readonly string[];
  readonly imports: readonly string[];
  /** The algorithms whose import needs `--as-is`. */
  readonly asIs?: readonly string[];
}

interface Module {
  /** Unpacked packages to mount over /usr. */
  readonly usr?: string | undefined;
  /** The module sees only the keys that existed when it was loaded, and its own. */
  readonly listsKeysOnce?: boolean;
}

const MESSAGE = 'the first message';

function purposeOf(algorithm: string): string {
  if (HMAC.includes(algorithm)) return 'mac';
  return /OAEP|GCM/.test(algorithm) ? 'encrypt' : 'sign';
}

const labelOf = (algorithm: string) => algorithm.replaceAll('-', '');
const keyOptions = (algorithm: string) => `--purpose ${purposeOf(algorithm)} --algorithm ${algorithm}`;

function opensslVerify(algorithm: string, publicKey: string): string {
  const digest = algorithm === 'Ed25519' ? '' : `-digest sha${algorithm.slice(2)}`;
  const pss = algorithm.startsWith('PS')
    ? '-pkeyopt rsa_padding_mode:pss -pkeyopt rsa_pss_saltlen:digest'
    : '';
  return `openssl pkeyutl -verify -rawin -in message -sigfile signature -pubin -inkey ${publicKey} ${digest} ${pss}`;
}

/** Defines the journey's tests, and returns helpers for vendor-specific tests that continue it. */
export function firstHour(
  device: MockDevice,
  { creates, imports, asIs = [] }: Promises,
  module: Module = {},
) {
  let site: Site;
  let token: Token;
  let operator: ReturnType<Site['as']>;
  let workload: ReturnType<Site['as']>;

  const earlierKeys = new Map<string, DeviceKey>();

  const status = async () => (await operator.json('tokens list'))[0];

  async function expectSignature(key: string, algorithm: string, publicKey = `${key}.pem`) {
    const der = algorithm.startsWith('ES') ? '--der' : '';
    await workload.run(`sign first/${key} message ${der} > signature`);
    expect(await site.run(opensslVerify(algorithm, publicKey))).toContain('Verified Successfully');
  }

  /** A signing key's public key must be in KEY.pem. Leaves a ciphertext or MAC in KEY.out. */
  async function expectUsable(key: string, algorithm: string) {
    const purpose = purposeOf(algorithm);
    if (purpose === 'sign') return await expectSignature(key, algorithm);
    await workload.run(`${purpose} first/${key} message > ${key}.out`);
    if (purpose === 'mac') await workload.run(`mac first/${key} message --verify ${key}.out`);
    else expect(await workload.run(`decrypt first/${key} ${key}.out`)).toBe(MESSAGE);
  }

  const expectService = () => expectSignature('old-es256', 'ES256');

  /** Runs `disturb`, and checks that the same worker still serves. */
  async function expectUndisturbed(disturb: () => Promise<void>, state = /^ready$/) {
    const { workerPid, restarts } = await status();
    const { failedLogins } = device;
    await disturb();
    expect(await status()).toMatchObject({
      state: expect.stringMatching(state),
      circuit: 'closed',
      workerPid,
      restarts,
    });
    await expectService();
    expect(device.failedLogins).toBe(failedLogins);
  }

  /** Waits for recovery without a request or an operator's command. */
  async function expectRecovery() {
    await eventually(async () => {
      const now = await status();
      expect(now, now.advice).toMatchObject({ state: 'ready', unusableKeys: [] });
    });
    await expectService();
  }

  function expectRefusal({ code, err }: Awaited<ReturnType<Site['attempt']>>) {
    expect(code, err).not.toBe(0);
    expect(err).not.toMatch(/TOKEN_UNREACHABLE|TOKEN_LOGIN_BLOCKED|DEADLINE|INTERNAL/);
  }

  beforeAll(async () => {
    site = await Site.create();
    await device.start();
    if (module.usr !== undefined) await site.overlayUsr(module.usr);
    token = vendorToken(site, device);
    await device.addKey('forgotten', 'ES384');
    for (const algorithm of module.listsKeysOnce ? imports : [])
      earlierKeys.set(algorithm, await device.addKey(labelOf(algorithm), algorithm));
    [operator, workload] = [site.as('operator'), site.as('first')];
    site.write('message', MESSAGE);
  });

  afterEach(async ({ task }) => {
    await device.recover();
    if (task.result?.state !== 'fail' || site.broker === undefined) return;
    process.stderr.write(`The broker's log after "${task.name}":
${site.broker.output().slice(-3000)}`);
    // So that one failure does not fail every later test.
    await operator.attempt('tokens unblock a --reason journey');
  });

  afterAll(async () => {
    await site?.remove();
    await device.stop();
  });

  it("`doctor` selects the module's HSM profile, recommends no changes to it, and leaves no test key on the HSM", async () => {
    const before = device.objectCount;
    const report: DoctorReport = JSON.parse(
      await site.run(`lastmile doctor ${tokenOptions(token)} --sessions 2 --measure 1 --json`),
    );
    process.stdout.write(`${token.module}: ${Object.values(report.library).join(', ')}\n`);
    const findings = report.findings.join('\n');
    expect(report, findings).toMatchObject({
      profile: { name: device.profile, chosen: 'recognised' },
      examined: {
        login: 'accepted',
        end: 'done',
        logKey: device.profile === 'nethsm' ? 'Ed25519' : 'ES256',
        left: [],
      },
    });
    const { algorithms, loads } = report.examined!;
    expect(algorithms.filter(({ unexpected }) => unexpected)).toEqual([]);
    expect(algorithms.filter(({ works }) => works).map(({ algorithm }) => algorithm)).toEqual(
      expect.arrayContaining([...creates]),
    );
    // Later tests show that a broker creates keys for these, and uses them before and after a restart.
    const qualified = report.verdict!.algorithms.filter((one) => one.works && one.algorithm !== 'ES256K');
    expect(qualified.map(({ algorithm }) => algorithm).sort()).toEqual(creates.toSorted());
    expect(loads.filter(({ wrong, failed }) => wrong + failed > 0)).toEqual([]);
    expect(report.overrides, findings).toBeUndefined();
    expect(device.objectCount).toBe(before);
  });

  it("the broker starts with the configuration from `init` and the vendor's page of the manual", async () => {
    await site.init(token);
    await site.addWorkload('first', ['sign', 'verify', 'encrypt', 'decrypt', 'mac', 'verify-mac']);
    await site.run(site.printedStep('policy check'));
    await site.start();
    await eventually(async () => expect(await status()).toMatchObject({ state: 'ready' }));
  });

  it("creates the audit log's signing key with the command that `init` printed", async () => {
    await operator.run(site.printedStep('keys create lastmile/log').replace('lastmile ', ''));
    await operator.run(site.printedStep('audit verifier-key').replace('lastmile ', ''));
    expect(await operator.run('audit verify --verifier-key @log.vkey')).toMatch(/signature verified$/m);
  });

  it.each(creates)('creates and uses a key for %s', async (algorithm) => {
    const key = algorithm.toLowerCase();
    const before = device.objectCount;
    await operator.run(`keys create first/${key} ${keyOptions(algorithm)}`);
    if (purposeOf(algorithm) === 'sign') await workload.run(`public-key first/${key} --out ${key}.pem`);
    await expectUsable(key, algorithm);
    expect(device.objectCount).toBe(before + 1);
  });

  it('creates keys whose long names differ only at the end', async () => {
    for (const end of ['a', 'b']) {
      const key = `${'long-name.'.repeat(6)}${'long_name'.repeat(4)}${end}`;
      await operator.run(`keys create first/${key} ${keyOptions('ES256')}`);
      await workload.run(`public-key first/${key} --out ${end}.pem`);
      await expectSignature(key, 'ES256', `${end}.pem`);
    }
    expect(site.read('a.pem')).not.toEqual(site.read('b.pem'));
  });

  it.each(imports)('imports and uses a key for %s', async (algorithm) => {
    const [key, label] = [`old-${algorithm.toLowerCase()}`, labelOf(algorithm)];
    const original = earlierKeys.get(algorithm) ?? (await device.addKey(label, algorithm));
    const isMac = HMAC.includes(algorithm);
    if (!isMac) site.write(`${key}.pem`, original.publicPem);
    await operator.run(
      `keys import first/${key} ${keyOptions(algorithm)} --token a --label ${label} ${asIs.includes(algorithm) ? '--as-is' : ''}`,
    );
    await expectUsable(key, algorithm);
    if (isMac)
      expect(site.read(`${key}.out`)).toEqual(
        original.hmac(`sha${algorithm.slice(2)}`, site.read('message')),
      );
  });

  it('refuses to create keys for algorithms that the device does not support, and stores no object', async () => {
    const before = device.objectCount;
    for (const algorithm of ['A256GCM', 'HS256', 'PS256'].filter((name) => !creates.includes(name)))
      expect((await operator.attempt(`keys create first/other ${keyOptions(algorithm)}`)).err).toContain(
        'OPERATION_UNSUPPORTED',
      );
    expect(device.objectCount).toBe(before);
  });

  it('signs for ssh-keygen through the agent, on several sessions at once', async () => {
    site.write(
      'sign.sh',
      'ssh-add -L > ssh.pub && seq 16 | xargs -P 16 -I N sh -c "ssh-keygen -Y sign -n file -f ssh.pub < message > N.sig"',
    );
    await expectUndisturbed(async () => {
      await site.run('lastmile-agent exec --only ssh --ssh-key first/old-es256 --as first -- sh sign.sh');
    });
    await site.run('for n in {1..16}; do ssh-keygen -Y check-novalidate -n file -s $n.sig < message; done');
  });

  describe('bad input', () => {
    it('rejects damaged ciphertexts', () =>
      expectUndisturbed(async () => {
        const good = site.read('old-rsa-oaep-256.out');
        const flipped = [1, 2, 50, 100, 200].map((back) => good.with(-back, good.at(-back)! ^ 1));
        const extremes = [0, 0xff].map((byte) => Buffer.from(good).fill(byte, good.length - 256));
        for (const damaged of [...flipped, ...extremes, good.subarray(0, -1), Buffer.of(...good, 0)]) {
          site.write('damaged', damaged);
          expect(await workload.attempt('decrypt first/old-rsa-oaep-256 damaged')).toMatchObject({
            code: 4,
            err: expect.stringContaining('CIPHERTEXT_REJECTED'),
          });
        }
        expect(await workload.run('decrypt first/old-rsa-oaep-256 old-rsa-oaep-256.out')).toBe(MESSAGE);
      }));

    it('refuses a digest of the wrong length, and associated data that the ciphertext lacks', () =>
      expectUndisturbed(async () => {
        expectRefusal(await workload.attempt('sign first/old-es256 message --digest'));
        expectRefusal(
          await workload.attempt(
            'decrypt first/old-rsa-oaep-256 old-rsa-oaep-256.out --associated-data other',
          ),
        );
      }));

    it('empty and 1 MB messages succeed or fail cleanly, without restarting the token worker', () =>
      expectUndisturbed(async () => {
        for (const bytes of [0, 1_000_000]) {
          site.write('extreme', Buffer.alloc(bytes));
          for (const algorithm of ['Ed25519', 'PS256', 'HS256'].filter((name) => imports.includes(name))) {
            const result = await workload.attempt(
              `${purposeOf(algorithm)} first/old-${algorithm.toLowerCase()} extreme`,
            );
            if (result.code !== 0) expectRefusal(result);
          }
        }
      }));
  });

  it('rotates a signing key, and still verifies its old signatures', async () => {
    await workload.run('sign first/es256 message --out before.sig');
    await operator.run('keys rotate first/es256 --overlap 0 --no-wait --reason journey');
    await eventually(async () => {
      await workload.run('public-key first/es256 --format jwks --with-next');
      expect(await operator.run('keys list')).toMatch(/^first\/es256 +2 +sign +ES256 +active/m);
    });
    await workload.run('public-key first/es256 --out next.pem');
    expect(site.read('next.pem')).not.toEqual(site.read('es256.pem'));
    await expectSignature('es256', 'ES256', 'next.pem');
    await workload.run('verify first/es256 message --signature before.sig --key-version 1');
  });

  it("`audit rotate-key` replaces the audit log's signing key", async () => {
    await operator.run('audit rotate-key --overlap 0 --no-wait --reason journey');
    const first = site.read('log.vkey').toString().trim();
    await eventually(async () =>
      expect(await operator.run('audit verifier-key --verifier-key @log.vkey')).not.toContain(first),
    );
  });

  it('lists managed and unmanaged keys in the inventory', async () => {
    const inventory = await operator.run('inventory');
    const managed = [...creates, ...imports.map((name) => `old-${name}`)].map(
      (name) => `first/${name.toLowerCase()}`,
    );
    for (const name of ['lastmile/log', ...managed, 'forgotten']) expect(inventory).toContain(name);
  });

  it('finds every key again after a restart', async () => {
    await site.restart();
    await expectRecovery();
    for (const algorithm of creates.filter((name) => !['ES256', 'RSA-OAEP-256'].includes(name)))
      await expectUsable(algorithm.toLowerCase(), algorithm);
    await expectSignature('es256', 'ES256', 'next.pem');
    expect(await workload.run('decrypt first/old-rsa-oaep-256 old-rsa-oaep-256.out')).toBe(MESSAGE);
    if (creates.includes('RSA-OAEP-256'))
      expect(await workload.run('decrypt first/rsa-oaep-256 rsa-oaep-256.out')).toBe(MESSAGE);
  });

  describe('device faults', () => {
    it('still signs after the device expires its idle sessions', async () => {
      device.expireSessions();
      await expectService();
    });

    it("`keys create` fails cleanly while the HSM's storage is full, and succeeds once there is room", async () => {
      const create = `keys create first/late ${keyOptions('ES256')}`;
      device.isStorageFull = true;
      await expectUndisturbed(async () => expectRefusal(await operator.attempt(create)));
      await device.recover();
      await operator.run(create);
    });

    it('keeps signing with other keys while the device denies access to one key, including after a restart', async () => {
      device.forbidden.add('ES384');
      await expectUndisturbed(async () => {
        for (let request = 0; request < 6; request++)
          expectRefusal(await workload.attempt('sign first/old-es384 message'));
      }, /^(ready|degraded)$/);
      await site.restart();
      await expectService();
      await device.recover();
      await eventually(() => expectSignature('old-es384', 'ES384'));
    });

    it.each(device.outages)('recovers automatically from a device that is %s', async (outage) => {
      await device.beginOutage(outage);
      await eventually(async () => {
        expect(
          (await site.attempt('lastmile sign first/old-es256 message --as first --timeout 1')).code,
        ).not.toBe(0);
        expect((await status()).state).not.toBe('ready');
      });
      await device.recover();
      await expectRecovery();
    });

    it.each(device.outages)('recovers automatically from a device that is %s at startup', async (outage) => {
      await site.stop();
      await device.beginOutage(outage);
      await site.start();
      await eventually(async () => expect((await status()).state).not.toMatch(/ready|starting/));
      await device.recover();
      await expectRecovery();
    });
  });

  async function sendsWrongPinOnce() {
    await site.stop();
    device.failedLogins = 0;
    site.write('a.pin', `${device.pin}x`);
    for (let start = 0; start < 2; start++) {
      await site.restart();
      await eventually(async () => expect(await status()).toMatchObject({ state: 'blocked' }));
      expect((await workload.attempt('sign first/old-es256 message')).err).toContain('TOKEN_LOGIN_BLOCKED');
    }
    site.write('a.pin', device.pin);
    await operator.run('tokens unblock a --reason journey');
    await expectRecovery();
    expect(device.failedLogins).toBe(1);
  }

  async function retriesWrongPin() {
    site.write('a.pin', `${device.pin}x`);
    await site.restart();
    await eventually(async () => expect((await status()).advice).toContain('the PIN is wrong'));
    expect((await workload.attempt('sign first/old-es256 message')).err).toContain('TOKEN_UNREACHABLE');
    site.write('a.pin', device.pin);
    await expectRecovery();
  }

  if (device.neverLocks) it('reports a wrong PIN, and recovers once it is corrected', retriesWrongPin);
  else it('sends a wrong PIN to the device once, also across a restart', sendsWrongPinOnce);

  it('`audit verify` accepts the whole audit log with the public key that was exported during setup', async () => {
    expect(await operator.run('audit verify --verifier-key @log.vkey')).toMatch(/^result: +valid$/m);
  });

  return { site: () => site, token: () => token, status, expectRecovery, expectUndisturbed };
}
