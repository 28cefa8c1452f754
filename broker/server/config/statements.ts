/** Defines and validates `attestation.statements` in lastmile.yaml. */

import { z } from 'zod';
import type { Findings } from '../../common/config/file-checks.ts';
import { markAsPath } from '../../common/config/paths.ts';
import * as rules from '../../common/config/security-rules.ts';
import { GOVERNED, group, setting } from '../../common/config/setting.ts';
import { itemName } from '../../common/config/values.ts';
import { CERTIFICATE_CLAIMS, type StatementSettings } from '../../identity/statement/source.ts';

const text = () => z.string().min(1).max(1024);
const pointer = () => text().startsWith('/', 'must be a JSON Pointer, such as /runDetails/builder/id');

const workflowUri = text().regex(
  /^[^*]+(@refs\/tags\/\*)?$/,
  'is not a pattern: `*` is allowed only in a final @refs/tags/*',
);

const sigstore = group({
  trusted_root: setting(markAsPath('sigstore-root', text()), {
    description:
      'The `trusted_root.json` of the Sigstore instance, or up to 8 roots, one on each line. Reloaded when it changes.',
    reload: GOVERNED,
    security: rules.TRUST_FILE,
  }),
  issuer: setting(text(), {
    description: 'The exact OIDC issuer in the certificate.',
    reload: GOVERNED,
    security: rules.PUBLIC_ENDPOINT,
  }),
  identity: setting(workflowUri, {
    description: 'The exact workflow URI in the certificate. A final `@refs/tags/*` stands for any tag.',
    reload: GOVERNED,
    security: rules.ANY,
  }),
  repository_id: setting(text(), {
    description: 'The ID of the repository that ran the workflow, in quotes.',
    reload: GOVERNED,
    security: rules.REMOVING_WEAKENS,
  }),
});

const recordedClaims = z.record(
  z.string().regex(/^[a-z]\w{0,62}$/, 'must be a lower-case letter, then letters, digits or _'),
  pointer(),
);

export const statementSchema = group({
  name: setting(itemName(), {
    description: 'The name that identifies this source in rules, audit entries and freezes.',
    reload: GOVERNED,
    security: rules.ITEM_NAME,
  }),
  predicate_type: setting(text(), {
    description: 'The exact `predicateType`, such as `https://slsa.dev/provenance/v1`.',
    reload: GOVERNED,
    security: rules.ANY,
  }),
  public_keys: setting(markAsPath('public-keys', text()).optional(), {
    description: 'A PEM file with the public keys that may sign, reloaded when it changes.',
    reload: GOVERNED,
    security: rules.TRUST_FILE,
  }),
  sigstore: setting(sigstore.optional(), {
    description: 'Accepts Sigstore bundles with this certificate identity, instead of `public_keys`.',
    reload: GOVERNED,
    security: rules.ANY,
  }),
  issued_at: setting(pointer().optional(), {
    description:
      'A JSON Pointer to an RFC 3339 time in the predicate. With `public_keys`, `max_age` needs it.',
    reload: GOVERNED,
    security: rules.ANY,
  }),
  record: setting(recordedClaims.default({}), {
    description:
      'Claims to expose to rules and record in audit entries, each with a JSON Pointer into the predicate.',
    reload: GOVERNED,
    security: rules.ANY,
  }),
});

type Written = z.output<typeof statementSchema>;

export interface StatementConfig extends StatementSettings {
  /** The trusted root with `sigstore`, otherwise the public keys. */
  readonly files: { readonly trust: string };
}

export function toStatement(written: Written, at: (path: string) => string): StatementConfig {
  const { name, predicate_type: predicateType, record, issued_at: issuedAt, sigstore: given } = written;
  const sigstore = given && {
    issuer: given.issuer,
    identity: given.identity,
    repositoryId: given.repository_id,
  };
  const files = { trust: at(given?.trusted_root ?? written.public_keys ?? '') };
  return { name, predicateType, record, issuedAt, sigstore, files };
}

/** @param taken the names of all other sources of evidence */
export function checkStatements(
  sources: readonly Written[],
  taken: readonly string[],
  findings: Findings,
): void {
  for (const [i, { name, sigstore, public_keys: keys, record }] of sources.entries()) {
    const at = ['attestation', 'statements', i];
    if (taken.includes(name) || sources.findIndex((other) => other.name === name) < i)
      findings.add([...at, 'name'], 'is the name of another issuer, source or trust domain');
    if ((sigstore === undefined) === (keys === undefined))
      findings.add(at, 'needs exactly one of `public_keys` and `sigstore`');
    if (Object.keys(record).length > 16) findings.add([...at, 'record'], 'may have at most 16 claims');
    for (const claim of Object.keys({ sub: 0, ...(sigstore && CERTIFICATE_CLAIMS) }))
      if (claim in record) findings.add([...at, 'record', claim], 'is a built-in claim: choose another name');
  }
}
