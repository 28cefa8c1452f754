/** Defines and validates `people_ca` in lastmile.yaml. */

import { z } from 'zod';
import { spiffeIdOrUndefined } from '../../../policy/rule/scope.ts';
import type { Findings } from '../../common/config/file-checks.ts';
import { path } from '../../common/config/paths.ts';
import * as rules from '../../common/config/security-rules.ts';
import { group, type Reload, setting } from '../../common/config/setting.ts';
import type { ConfigDocument } from './schema.ts';

/** Unlike other governed keys, the group cannot be removed either. */
const PEOPLE_CA: Reload = { kind: 'governed', as: 'people-ca' };

const peopleCa = group({
  file: setting(path('trust-bundle'), {
    description:
      'A PEM file with the CA’s certificates. Reloaded when it changes; connections that depend on a removed one are closed.',
    reload: PEOPLE_CA,
    security: rules.TRUST_FILE,
  }),
  prefix: setting(z.string(), {
    description: 'The CA can name only IDs below this one, such as `spiffe://example.org/sso`.',
    reload: PEOPLE_CA,
    security: rules.ANY,
  }),
});

export const peopleCaSchema = setting(peopleCa.optional(), {
  description:
    'The CA of the `login` command, which only the control listener accepts. See [single sign-on](../guides/single-sign-on.md).',
  reload: PEOPLE_CA,
  // Removing it lifts the prefix limit from a CA that a trusted root may have certified.
  security: rules.ANY,
});

export function checkPeopleCa(document: ConfigDocument, findings: Findings): void {
  const { people_ca: people, trust_domain: own, administrators, attestation } = document;
  if (people === undefined) return;
  const refuse = (message: string) => findings.add(['people_ca', 'prefix'], message);
  const prefix = spiffeIdOrUndefined(people.prefix);
  if (prefix?.trustDomain !== own || prefix.segments.length === 0 || prefix.id !== people.prefix) {
    refuse(`must be a SPIFFE ID of ${own} with a path and no final slash, such as spiffe://${own}/sso`);
    return;
  }
  const isUnder = (template: string): boolean => {
    const path = template
      .replace(/\{[^{}]+\}/g, '*')
      .split('/')
      .slice(3);
    if (path.length <= prefix.segments.length) return false;
    return prefix.segments.every((segment, i) => path[i] === segment || path[i] === '*');
  };
  for (const id of administrators.filter(isUnder))
    refuse(
      `the administrator ${id} is under \`people_ca.prefix\`, so a policy author could become it: choose another prefix`,
    );
  for (const { name, spiffe_id: template } of [...attestation.issuers, ...attestation.hardware])
    if (template === undefined ? name === prefix.segments[0] : isUnder(template))
      refuse(`the evidence source ${name} can name workloads under this prefix: change its \`spiffe_id\``);
}
