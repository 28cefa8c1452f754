import { expect, it } from 'vitest';
import { appraised, withCredential } from '../../test/fakes/identity/attested.ts';
import { callerOf, callFor } from '../../test/fakes/key-use/key-use-fixture.ts';
import { CallerValidator } from './caller-validator.ts';

const FRANK = 'spiffe://example.org/human/frank';
const GRACE = 'spiffe://example.org/human/grace';
const LIFTING = ['Admin.ListFreezes', 'Admin.Unfreeze'];
const frank = callerOf(FRANK);
const BOTH = [`workload ${FRANK}`, `workload ${GRACE}`];

function call(frozen: readonly string[], operation: string, caller = frank): Promise<void> {
  const validator = new CallerValidator({
    freezes: {
      isFrozen: (kind, name) => frozen.includes(`${kind} ${name}`),
      hasFrozenClaim: () => false,
      isFrozenByDetector: () => false,
      cutOffsOf: () => [],
    },
    clock: Date,
    audit: { appendRefusal: async () => undefined },
    administrators: () => [FRANK, GRACE],
  });
  return validator.identify(caller, callFor(), operation);
}

it.each(LIFTING)('refuses %s to a frozen administrator while another is not frozen', async (operation) => {
  const refusal = {
    reason: 'CREDENTIAL_FROZEN',
    message: expect.stringMatching(/ask an administrator who is not.*root.*`administrators`/),
  };
  await expect(call([`workload ${FRANK}`], operation)).rejects.toMatchObject(refusal);
  const withJwt = withCredential(frank, { evidence: [appraised({ issuer: 'sso' })] });
  await expect(call(['issuer sso'], operation, withJwt)).rejects.toMatchObject(refusal);
});

it.each(LIFTING)('allows %s to an administrator while all are frozen', async (operation) => {
  await expect(call(BOTH, operation)).resolves.toBeUndefined();
  await expect(call(['trust-domain example.org'], operation)).resolves.toBeUndefined();
});

it('allows nothing else, nobody else and no frozen credential while all administrators are frozen', async () => {
  const refusal = { reason: 'CREDENTIAL_FROZEN' };
  await expect(call(BOTH, 'Admin.Freeze')).rejects.toMatchObject(refusal);
  await expect(call(['trust-domain example.org'], 'Admin.Unfreeze', callerOf())).rejects.toMatchObject(
    refusal,
  );
  const stolen = `credential ${frank.identity.credential.sha256}`;
  await expect(call([...BOTH, stolen], 'Admin.Unfreeze')).rejects.toMatchObject(refusal);
});
