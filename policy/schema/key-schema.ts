/** Defines the schema of the `keys` section: publication, rotation, residency and destruction. */

import { z } from 'zod';
import { SIGNATURE_ALGORITHMS } from '../../hsm-adapters/algorithms.ts';
import { REGION, REGION_RULE } from '../names/region.ts';
import { window } from './rule-schema.ts';
import { duration, id, keyPatterns, owner } from './schema-parts.ts';

export const MAX_KEY_TERMS = 1024;

const verifier = z.strictObject({
  audience: z.string().min(1).max(2048).describe('As in `aud` of the tokens that are made for them.'),
  algorithms: z
    .array(z.enum([...SIGNATURE_ALGORITHMS, 'EdDSA']))
    .min(1)
    .max(SIGNATURE_ALGORITHMS.length + 1)
    .describe('JOSE names. `EdDSA` is read as `Ed25519`.'),
});

const publish = z
  .strictObject({
    as: z
      .string()
      .regex(/^[a-z0-9][a-z0-9-]{0,62}$/, 'must be 1 to 63 of a-z, 0-9 and dash')
      .describe(
        'The path below which verifiers find them: `https://…/<as>/jwks.json`, and `https://…/<as>` is the issuer of OpenID Connect discovery. One of `keys` for each path.',
      ),
    maxAge: duration
      .default('5m')
      .describe(
        'How long verifiers and caches may go on with what they have: so long a withdrawn key may still be believed. `10s` to `1d`.',
      ),
    verifiers: z
      .array(verifier)
      .max(256)
      .default([])
      .describe(
        'What is known of those who verify: which algorithms each audience accepts. `status` warns of a published key that one of them cannot verify with.',
      ),
  })
  .describe(
    'For verifiers who ask over HTTPS and are no clients. Only keys that sign; needs `listen.publication` in lastmile.yaml.',
  );

const rotation = z
  .strictObject({
    every: duration
      .optional()
      .describe(
        'The version in use is replaced by itself when it is so old: more than `1d`, and than `overlap` and `keep` together. Left out: when an operator says so.',
      ),
    afterUses: z
      .number()
      .int()
      .min(1)
      .max(2 ** 31)
      .optional()
      .describe(
        'It is also replaced by itself once it has made so many signatures, ciphertexts, data keys or MACs; looked at every minute. At most 2^31, half of what AES-GCM allows.',
      ),
    windows: z
      .array(window)
      .min(1)
      .max(32)
      .optional()
      .describe(
        'Rotations by `every` and `afterUses` begin, and put the next version into use, only within one of these. Those of operators do not wait for them.',
      ),
    overlap: duration
      .optional()
      .describe(
        'How long the next version is handed out before it is used, at least `maxAge` of `publish`. Left out: `1d` for keys that sign, no time for others.',
      ),
    keep: duration
      .optional()
      .describe(
        'How long the one before stays active then, for who names it. Left out: until its last JWT or certificate has expired; where it made anything else, until an operator deactivates it.',
      ),
    waitLimit: duration
      .optional()
      .describe(
        'How long it waits after `overlap` for workloads that take public keys from the broker, or name versions, and do not know the next one. Left out: `1d`.',
      ),
    lookback: duration
      .optional()
      .describe('Whoever did so within this time is waited for, `90d` at most. Left out: `7d`.'),
    afterLimit: z
      .enum(['stop', 'activate'])
      .optional()
      .describe(
        'After `waitLimit`: `stop` until an operator resumes it, or `activate` the next version all the same. Left out: `stop`.',
      ),
  })
  .describe('How its versions are replaced, where an operator says nothing else.');

export const keyTerms = z
  .strictObject({
    id,
    keys: keyPatterns,
    publish: publish.optional(),
    rotation: rotation.optional(),
    residency: z
      .string()
      .regex(REGION, REGION_RULE)
      .optional()
      .describe(
        'The keys are made and used only on tokens whose `region` in lastmile.yaml is this one, whatever a rule allows.',
      ),
    destroyAfter: duration
      .optional()
      .describe(
        'How long a version that is to be destroyed can be taken back: it is used for nothing meanwhile. Left out: `7d`.',
      ),
    owner,
    description: z.string().max(1024).optional().describe('For people.'),
  })
  .describe('No two of them may be about one key.');

export type KeyTermsDocument = z.output<typeof keyTerms>;
