// @module-tag slow
// @module-tag starts-first

/** Kills a real broker at each step of a PIN change or module swap, on tokens that enforce lockout. */

import { copyFileSync, readFileSync, symlinkSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, afterEach, beforeAll, describe, expect, it, vi } from 'vitest';
import { words } from '../../fakes/commands/shell-words.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { PIN_LINES, SWAP_LINES } from '../../fakes/instance/change-steps.ts';
import {
  configureNextPins,
  digestOf,
  installNextVersion,
  keepNextPins,
  ownModule,
  runTokens,
  typeTokens,
  writeNextPins,
} from '../../fakes/instance/changing-tokens.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { allowPayments, operator, status, workload } from '../../fakes/instance/instance-clients.ts';
import { FaultyCryptoki } from '../../fakes/modules/faulty-cryptoki.ts';
import { edit, verifyAudit } from '../../fault/broker/harness.ts';
import { MODULE } from '../../integration/pkcs11/soft-token.ts';
import { startOpenCryptoki } from '../modules/opencryptoki-module.ts';
import { startTpm2 } from '../modules/tpm2-module.ts';

const IN_THE_CALL = 'C_SetPIN';
let instance: RunningInstance;

/** Resolves the next time the broker logs this line. */
const nextSays = (line: string) => instance.says(new RegExp(`^[^]{${instance.output().length},}${line}`));

async function killAt(moment: Promise<void>, line: string): Promise<void> {
  const typed = typeTokens(instance.directory, line);
  await moment;
  await instance.end('SIGKILL');
  [instance] = await Promise.all([instance.serveAgain(), typed]);
}

async function changes() {
  await using admin = await operator(instance);
  return (await admin.admin('ListTokenChanges', {})).tokens;
}

async function sign(key: string, algorithm: string): Promise<void> {
  await using client = await workload(instance, 'payments', { deadlineMs: 30_000 });
  expect(
    (await client.sign({ key, algorithm, message: Buffer.from('still there') })).signature.length,
  ).toBeGreaterThan(0);
}

describe.each([
  { name: 'openCryptoki', start: startOpenCryptoki, algorithm: 'RS256' },
  { name: 'a TPM', start: startTpm2, algorithm: 'ES256' },
])('changing the token PIN on $name', ({ start, algorithm }) => {
  const opened = new AsyncDisposableStack();
  /** Wraps the real module and counts calls. */
  let front: FaultyCryptoki;
  beforeAll(async () => {
    const real = opened.adopt(await start(), (module) => module.stop()).tokens[0]!;
    front = opened.adopt(new FaultyCryptoki(real.module), (module) => module.remove());
    instance = await startInstance({
      prepare: async (directory) => {
        const config = join(directory, 'lastmile.yaml');
        copyFileSync((real.pin as { path: string }).path, join(directory, 'secrets/token-c.pin'));
        const settings = [
          `module: ${front.module}`,
          `profile: ${real.profile}`,
          `label: ${real.label}`,
          'pin: { file: secrets/token-c.pin }',
          `environment: ${JSON.stringify({ ...real.environment, ...front.environment })}`,
        ];
        edit(config, / {2}- name: b\n( {4}.*\n)+/, `  - name: c\n    ${settings.join('\n    ')}\n`);
        // The TPM's D-Bus accepts only named users.
        edit(config, 'mode: auto', 'mode: shared');
        configureNextPins(directory);
        await allowPayments(directory, 'locking', 'locking/**');
      },
    });
    opened.defer(async () => void (await instance.stop()));
    await using admin = await operator(instance);
    await admin.admin(
      'CreateKey',
      { key: 'locking/key', algorithms: [algorithm], tokens: ['c'] },
      { deadlineMs: 30_000 },
    );
  });
  afterAll(() => opened.disposeAsync());

  it.each([...PIN_LINES, IN_THE_CALL])(
    'a token\'s PIN is changed exactly once, with no failed login, if the broker is killed at the PIN change step "%s"',
    async (at) => {
      const { directory } = instance;
      const [calls, isWaiting] = [front.calls('C_SetPIN'), at.endsWith('waiting')];
      writeNextPins(directory, 'c');
      front.delay('C_SetPIN', at === IN_THE_CALL ? 2000 : 0);
      await killAt(
        at === IN_THE_CALL ? front.called(at, 1) : nextSays(at),
        `change-pin c${isWaiting ? '' : ' --others-hold'}`,
      );
      if (isWaiting) {
        expect((await changes())[1]!.pinStep).toBe('waiting');
        await runTokens(directory, 'change-pin c --others-hold');
      }
      await vi.waitUntil(async () => !(await changes())[1]!.pinRunning, { timeout: 60_000 });
      expect((await changes())[1], instance.output()).toMatchObject({ pinStep: 'done', pinProblem: '' });
      await sign('locking/key', algorithm);
      await keepNextPins(directory, 'c');
      expect([front.calls('C_SetPIN') - calls, front.wrongPins]).toEqual([1, 0]);
    },
  );

  it('the audit log still verifies after the interrupted PIN changes', async () => {
    expect(JSON.parse(await verifyAudit(instance))).toMatchObject({ isSound: true });
  });
});

describe('two tokens of one module', () => {
  let module: ReturnType<typeof ownModule>;
  const digest = (): string => digestOf(module.file);
  beforeAll(async () => {
    module = ownModule();
    instance = await startInstance({
      prepare: async (directory) => module.configure(directory),
    });
  });
  afterEach(async () => {
    await sign('payments/jwt', 'ES256');
    const serving = { moduleSha256: digest(), swapProblem: '' };
    expect(await changes()).toMatchObject([serving, serving]);
  });
  afterAll(async () => {
    await instance.stop();
    module[Symbol.dispose]();
  });

  it("the guide's steps change the PINs and update the PKCS#11 module, and the audit log records the software change", async () => {
    const cwd = dirname(instance.directory);
    symlinkSync(instance.directory, join(cwd, '.lastmile'));
    const guide = ['docs/guides/maintain-tokens.md', 'docs/reference/token-maintenance.md']
      .map((page) => readFileSync(new URL(`../../../${page}`, import.meta.url), 'utf8'))
      .join('\n');
    const sections = guide.replaceAll('91aa03c4f6b27e58', (await changes())[1]!.serial).split('\n## ');
    const follow = async (title: string): Promise<void> => {
      for (const line of sections.find((text) => text.startsWith(title))!.match(/(?<=^lastmile ).*/gm)!)
        expect(await typeIn(cwd, words(line)), line).toMatchObject({ code: 0, err: '' });
    };
    writeNextPins(instance.directory, 'a', 'b');
    configureNextPins(instance.directory);
    await follow('Change a PIN');
    await follow('Other brokers that use the PIN');
    // Token a returns to its old PIN. Token b keeps its new PIN as `next_pin` through the following restarts.
    edit(
      join(instance.directory, 'lastmile.yaml'),
      /pin: (.*)\n {4}next_pin: (.*)/,
      'pin: $2\n    next_pin: $1',
    );
    expect(await typeIn(cwd, words('config reload'))).toMatchObject({ code: 0 });
    expect(await runTokens(instance.directory, 'change-pin a --others-hold')).toContain('token-a.pin:');
    installNextVersion(module.file);
    await follow('Update the PKCS#11 module');
    const { out } = await typeIn(cwd, words('audit list --operation start --limit 1 --json'));
    expect(out.split(digest())).toHaveLength(3);
  });

  it('`tokens swap-module` does not try an updated PKCS#11 module on the second token if it fails to load for the first', async () => {
    installNextVersion(module.file, '/bin/true');
    expect(await typeTokens(instance.directory, 'swap-module a')).toMatchObject({
      code: 1,
      err: expect.stringMatching(/cannot load.*not tried/s),
    });
    await using admin = await operator(instance);
    expect((await status(admin)).warnings.join()).toContain('token a: it keeps its old worker');
    installNextVersion(module.file, MODULE);
    await runTokens(instance.directory, 'swap-module a --trial 0s');
  });

  it.each(SWAP_LINES)(
    'both tokens use the new PKCS#11 module after the broker is killed during `tokens swap-module`, at the step "%s"',
    async (at) => {
      installNextVersion(module.file);
      await killAt(nextSays(at), 'swap-module a --trial 0s');
      expect(JSON.parse(await verifyAudit(instance))).toMatchObject({ isSound: true });
    },
  );
});
