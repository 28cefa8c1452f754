/** Defines the schema of the `keys` section: publication, rotation, residency, destruction and digests. */

import { z } from 'zod';
import { SIGNATURE_ALGORITHMS } from '../../hsm-adapters/algorithms.ts';
import { REGION, REGION_RULE } from '../names/region.ts';
import { DEFAULT_DURATIONS } from './defaults.ts';
import { window } from './rule-schema.ts';
import { duration, id, keyPatterns, owner, workloadPatterns } from './schema-parts.ts';

export const MAX_KEY_TERMS = 8192;

const verifier = z.strictObject({
  audience: z.string().min(1).max(2048).describe('The `aud` value of JWTs for this verifier.'),
  algorithms: z
    .array(z.enum([...SIGNATURE_ALGORITHMS, 'EdDSA']))
    .min(1)
    .max(SIGNATURE_ALGORITHMS.length + 1)
    .describe('The JOSE algorithms that the verifier accepts. `EdDSA` is an alias of `Ed25519`.'),
});

const publish = z
  .strictObject({
    as: z
      .string()
      .regex(/^[a-z0-9][a-z0-9-]{0,62}$/, 'must be 1 to 63 of a-z, 0-9 and dash')
      .describe(
        'The URL path. Keys are served at `https://…/<as>/jwks.json`, and `https://…/<as>` is the issuer for OpenID Connect discovery. Only one entry may use each path.',
      ),
    maxAge: duration
      .default(DEFAULT_DURATIONS.publishMaxAge)
      .describe(
        'How long verifiers may cache the keys, from `10s` to `1d`. They may trust a withdrawn key for this long.',
      ),
    verifiers: z
      .array(verifier)
      .max(256)
      .default([])
      .describe(
        'The known verifiers and their algorithms. The `status` command warns about a published key that one of them cannot use.',
      ),
  })
  .describe(
    'Publishes public keys over HTTPS for external verifiers. Applies only to signing keys, and requires `listen.publication` in lastmile.yaml.',
  );

const rotation = z
  .strictObject({
    every: duration
      .optional()
      .describe(
        'Rotates the key automatically when the active version reaches this age. Must be longer than `1d`, and longer than `overlap` plus `keep`. By default, keys are not rotated by age.',
      ),
    afterUses: z
      .number()
      .int()
      .min(1)
      .max(2 ** 31)
      .optional()
      .describe(
        'Rotates the key automatically after this many signatures, ciphertexts, data keys or MACs. Checked every minute. At most 2^31, half of the AES-GCM limit.',
      ),
    windows: z
      .array(window)
      .min(1)
      .max(32)
      .optional()
      .describe(
        'Automatic rotations start, and activate the next version, only inside one of these windows. Manual rotations ignore them.',
      ),
    overlap: duration
      .optional()
      .describe(
        'How long the next version is published before it becomes active. At least `publish.maxAge`. Defaults to `1d` for signing keys, and to zero for others.',
      ),
    keep: duration
      .optional()
      .describe(
        'How long the previous version stays active for callers that pin it. By default it stays until its last JWT or certificate expires or, if it produced anything else, until an operator deactivates it.',
      ),
    spread: z
      .boolean()
      .optional()
      .describe(
        'With `true`, a rotation also replicates the next version to the other tokens that a new key would get. By default a key keeps its tokens, and `status` warns if it has only one. `false` silences that warning.',
      ),
    needs: z
      .enum(['certificate', 'distribution'])
      .optional()
      .describe(
        'Each new version needs a `certificate`, or `distribution` of its public key by hand. A rotation activates it only after a confirmation, and keeps the previous version while workloads sign with it.',
      ),
    confirmedBy: workloadPatterns
      .optional()
      .describe('The workloads that may confirm a version under `needs`. By default, only operators can.'),
    waitLimit: duration
      .optional()
      .describe(
        'How long to wait after `overlap` for workloads that fetch public keys from the broker or pin versions, and have not yet seen the next version. Also how long to wait after `keep` for workloads that sign with the previous one. Defaults to `1d`.',
      ),
    lookback: duration
      .optional()
      .describe(
        'Rotation waits for workloads that fetched the public key or pinned a version within this period. At most `90d`. Defaults to `7d`.',
      ),
    afterLimit: z
      .enum(['stop', 'activate'])
      .optional()
      .describe(
        'The action when `waitLimit` expires: `stop` (the default) pauses until an operator resumes the rotation, and `activate` continues anyway. Neither skips a confirmation.',
      ),
  })
  .describe('Rotation settings. An operator can override them for a manual rotation.');

const retire = z
  .strictObject({
    after: duration.describe(
      'How long an old version stays published, from the later of its deactivation and the expiry of its last JWT or certificate at any broker.',
    ),
    destroy: z
      .boolean()
      .optional()
      .describe('Then schedules its destruction, subject to `destroyAfter` and to `lifecycle` rules.'),
  })
  .describe('Retires old versions of signing keys. It never affects decryption, MAC or log keys.');

export const keyTerms = z
  .strictObject({
    id,
    keys: keyPatterns,
    publish: publish.optional(),
    rotation: rotation.optional(),
    retire: retire.optional(),
    residency: z
      .string()
      .regex(REGION, REGION_RULE)
      .optional()
      .describe(
        'Creates and uses the keys only on tokens with this `region` in lastmile.yaml, regardless of any rule.',
      ),
    destroyAfter: duration
      .optional()
      .describe(
        'The delay before a version is destroyed. During it the version is unusable and the destruction can be cancelled. Defaults to `30d`.',
      ),
    anyDigest: z
      .boolean()
      .optional()
      .describe(
        "Lets ECDSA keys sign and verify SHA-256, SHA-384 and SHA-512 digests on any curve. By default a digest must come from the algorithm's own hash.",
      ),
    maxDecryptions: z
      .number()
      .int()
      .min(1)
      .max(1_000_000)
      .optional()
      .describe(
        'The number of attempts to decrypt each ciphertext, successful or not, under all rules together. Denies `re-encrypt`, `decrypt-raw` and RSA. Each rule that allows `decrypt` needs a rate limit.',
      ),
    decryptionEpoch: z
      .number()
      .int()
      .min(1)
      .max(1_000_000)
      .optional()
      .describe(
        'Raise this to give every ciphertext a fresh `maxDecryptions` counter, as after a restore that locked them. Defaults to 1.',
      ),
    canary: z
      .boolean()
      .optional()
      .describe(
        'Marks the keys as decoys: any audited request for one raises an anomaly finding. The keys need not exist, and no policy decision changes.',
      ),
    owner,
    description: z.string().max(1024).optional().describe('A free-text description.'),
  })
  .describe('Settings for the matching keys. Only one entry may match a given key.');

export type KeyTermsDocument = z.output<typeof keyTerms>;
