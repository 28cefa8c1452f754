// @module-tag slow

import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { examineAndCleanUp } from '../../../broker/cli/commands/doctor/phases.ts';
import { ALGORITHMS } from '../../../hsm-adapters/algorithms.ts';
import { tpm2 } from '../../../hsm-adapters/profiles/tpm2.ts';
import { holdCeremony } from '../../conformance/adapters/module-under-test.ts';
import { startTpm2, type Tpm2 } from './tpm2-module.ts';

describe('lastmile doctor on a token without session objects', () => {
  let module: Tpm2;
  beforeAll(async () => {
    module = await startTpm2();
  });
  afterAll(() => module?.stop());

  test.each(['tpm2', 'generic'])(
    'finds the supported algorithms with the profile %s, and leaves no objects',
    async (profile) => {
      const token = module.tokens[0]!;
      const { findings, left, end, detail } = await examineAndCleanUp(
        { ...token, user: module.user },
        { sessions: 2, hangLimitMs: 60_000 },
        {
          part: 'examination',
          module: token.module,
          profile,
          label: token.label,
          pin: { file: token.pin.kind === 'file' ? token.pin.path : '' },
          sessions: 2,
        },
      );
      expect({ end, detail }).toEqual({ end: 'done', detail: undefined });
      const works = findings.flatMap((one) => (one.kind === 'algorithm' && one.works ? [one.algorithm] : []));
      expect(new Set(works)).toEqual(new Set(ALGORITHMS.filter((name) => !tpm2.lacks.includes(name))));
      // This includes RSA keys that failed to sign, which the module holds until it is unloaded.
      expect(left).toEqual([]);
      expect(holdCeremony(module, token, { make: 'count-objects' })).toBe('0');
    },
  );
});
