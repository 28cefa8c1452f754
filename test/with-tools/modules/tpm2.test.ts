import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { tpm2 } from '../../../hsm-adapters/profiles/tpm2.ts';
import { describeAdapter } from '../../conformance/adapters/describe-adapter.ts';
import { run } from './machine.ts';
import { startTpm2, type Tpm2 } from './tpm2-module.ts';
import { expectOneTry, logInOnce, withWrongPin } from './wrong-pin.ts';

describeAdapter({ profile: tpm2, tokens: 2, takesKnownKeys: false, start: startTpm2 });

describe('a TPM', () => {
  let module: Tpm2;
  beforeAll(async () => {
    module = await startTpm2();
  });
  afterAll(() => module?.stop());

  it('concurrently opened sessions have distinct handles, although the module does not lock its session table', () => {
    const { module: path, label, environment: env, directory: cwd } = module.tokens[0];
    const program = `${import.meta.dirname}/concurrent-sessions-program.ts`;
    expect(run(process.execPath, [program, path, label], { env, cwd })).toBe('0 duplicate handles\n');
  });

  it("a wrong PIN adds one to the TPM's lockout counter across restarts, and the right PIN adds none during lockout", async () => {
    const right = module.tokens[0]!;
    const wrong = withWrongPin(right);
    expect(module.wrongPins()).toBe(0);
    await expectOneTry(module, wrong);
    expect(module.wrongPins()).toBe(1);
    for (const failures of [2, 3]) {
      expect(await logInOnce(module, wrong)).toMatchObject({ state: 'blocked', attempts: 1 });
      expect(module.wrongPins()).toBe(failures);
    }
    // This token's flags do not show the lockout, so the only protection is not to retry.
    await expectOneTry(module, right);
    expect(module.wrongPins()).toBe(3);
    module.resetLockout();
    expect(await logInOnce(module, right)).toMatchObject({ state: 'ready', attempts: 1 });
  });
});
