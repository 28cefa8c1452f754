/** Plans the settings in lastmile.yaml that trust the OpenID provider and the people CA. */

import { basename, resolve } from 'node:path';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { templatesOverlap } from '../../../../identity/oidc/id-template.ts';
import type { Issuer } from '../../../../identity/oidc/issuer.ts';
import { parseConfig } from '../../../../server/config/config.ts';
import { withinInstance } from '../../../../server/instance/paths.ts';
import { brokerInput } from '../../../broker-files/broker-inputs.ts';
import type { CliContext } from '../../../shared/context.ts';
import { member } from '../../../shared/suggested-rule.ts';
import { readCertificate } from '../../ca/authority/identity-files.ts';
import { draftConfig } from '../../workload/config-draft.ts';
import type { ConfigChange, Instance } from '../../workload/instance.ts';
import type { SsoFlags } from './flags.ts';

/** The claims that stand in for groups at a provider that has none. */
const SINGLE_CLAIMS = ['sub', 'email', 'hd'];
/** Entra omits `email` for an account without a mailbox. */
const USERNAME = 'preferred_username';

type Draft = Awaited<ReturnType<typeof draftConfig>>;

export interface Trust extends ConfigChange {
  /** Optional settings that the command leaves to the user. */
  readonly advised: readonly string[];
  readonly issuerName: string;
  /** The pattern of the IDs that request login certificates. */
  readonly loginIds: string;
  /** `people_ca.prefix`. */
  readonly prefix: string;
  readonly caFile: string;
}

export async function planTrust(context: CliContext, instance: Instance, flags: SsoFlags): Promise<Trust> {
  const { file, trustDomain, directory } = instance.config;
  const draft = await draftConfig(instance);
  const { attestation, peopleCa } = parseConfig(draft.active, { file });
  const template = `spiffe://${trustDomain}/login/{sub}`;
  const known = attestation.issuers.find(
    (one) => one.issuer === flags.issuer && one.vouchesFor === 'workloads',
  );
  const rival = attestation.issuers.find((one) => one !== known && templatesOverlap(one.spiffeId, template));
  if (rival)
    throw new CliError(
      EXIT.failed,
      `the issuer ${rival.name} (${rival.issuer}) already names ${template}, so two people could share an ID`,
      { advice: `correct --issuer; or, to change providers, edit that issuer in ${file} first` },
    );
  const inputs = await issuerCaInputs(context, instance, flags);
  const jwksCa = inputs[0]?.file;

  const people = peopleCa ?? { file: 'people-ca.pem', prefix: `spiffe://${trustDomain}/sso` };
  if (peopleCa === undefined) draft.set(['people_ca'], people);
  if (attestation.audience === '') draft.set(['attestation', 'audience'], `https://lastmile.${trustDomain}`);
  if (!attestation.selfSigned) draft.set(['attestation', 'self_signed'], true);
  const index = known ? attestation.issuers.indexOf(known) : attestation.issuers.length;
  const at = ['attestation', 'issuers', index];
  const isNameTaken = attestation.issuers.some(({ name }) => name === 'sso');
  const issuerName = known?.name ?? (isNameTaken ? `sso-${index + 1}` : 'sso');
  const claim = flags.groupsClaim;
  const groups = [...new Set(flags.role.map(({ group }) => group))];
  const record = [...new Set([claim, 'name', 'email'])];
  if (known === undefined) {
    draft.set(at, {
      name: issuerName,
      type: 'oidc',
      issuer: flags.issuer,
      audience: flags.clientId,
      ...(jwksCa && { jwks_ca: withinInstance(directory, jwksCa) }),
      spiffe_id: template,
      // Some providers let a person enter any address.
      require: { [claim]: groups, ...(claim === 'email' && { email_verified: ['true'] }) },
      record: [...new Set([...record, USERNAME])],
    });
  } else {
    const problem = mismatch(known, template, flags);
    if (problem)
      throw new CliError(EXIT.failed, `the issuer ${known.name} exists, but ${problem}`, {
        advice: `correct the options, or edit the issuer in ${file} first`,
      });
    const extend = (path: string[], old: readonly string[], wanted: string[]): void => {
      for (const [i, item] of wanted.filter((one) => !old.includes(one)).entries())
        draft.set([...at, ...path, old.length + i], item);
    };
    // Adding `require` to an issuer without it would lock out the groups of existing rules.
    const required = known.require[claim];
    if (required) extend(['require', claim], required, groups);
    extend(['record'], known.record, record);
    if (jwksCa && jwksCa !== known.jwks.caFile)
      draft.set([...at, 'jwks_ca'], withinInstance(directory, jwksCa));
  }
  const named = [...testedItems(instance, issuerName, claim), ...groups];
  const advised = await addOrAdvise(instance, draft, (optional) => {
    recordUsername(optional, [...at, 'record'], known, record);
    recordItems(optional, [...at, 'record_items', claim], known, claim, named);
  });
  const content = draft.finish();
  parseConfig(content, { file });
  return {
    active: draft.active,
    changes: draft.changes,
    content,
    inputs,
    advised,
    issuerName,
    loginIds: template.replace('{sub}', '*'),
    prefix: people.prefix,
    caFile: resolve(directory, instance.overlay || instance.remote ? basename(people.file) : people.file),
  };
}

/** Adds settings that logins work without. Returns them instead if they alone would need a manual edit. */
async function addOrAdvise(
  instance: Instance,
  draft: Draft,
  add: (draft: Draft) => void,
): Promise<readonly string[]> {
  const isManual = instance.mustPropose || instance.remote !== undefined;
  if (!isManual || draft.changes.length > 0) {
    add(draft);
    return [];
  }
  const advice = await draftConfig(instance);
  add(advice);
  return advice.changes;
}

/** Appends the user name to an existing issuer's `record`, after the `added` claims. */
function recordUsername(
  draft: Draft,
  path: readonly (string | number)[],
  known: Issuer | undefined,
  added: readonly string[],
): void {
  if (known === undefined || known.record.includes(USERNAME)) return;
  const missing = added.filter((claim) => !known.record.includes(claim));
  draft.set([...path, known.record.length + missing.length], USERNAME);
}

/** Adds the named and the required groups to the issuer's `record_items`. */
function recordItems(
  draft: Draft,
  path: readonly (string | number)[],
  known: Issuer | undefined,
  claim: string,
  named: readonly string[],
): void {
  if (SINGLE_CLAIMS.includes(claim)) return;
  const items = [...new Set([...(known?.require[claim] ?? []), ...named])];
  const old = known?.recordItems?.[claim];
  if (old === undefined) {
    draft.set(path, items);
    return;
  }
  const added = items.filter((item) => !old.includes(item));
  for (const [i, item] of added.entries()) draft.set([...path, old.length + i], item);
}

/** Returns the items that the rules test literally. A test that this misses fails closed. */
function testedItems({ rules }: Instance, issuerName: string, claim: string): string[] {
  const call = `claims${member(issuerName)}${member(claim)}.hasItem(`;
  const rests = rules.flatMap(({ when }) => String(when).split(call).slice(1));
  return rests.flatMap((rest) => {
    const [, double, single] = /^(?:("(?:[^"\\\p{Cc}]|\\["\\])+")|'([^'\\]+)')\)/u.exec(rest) ?? [];
    return double === undefined ? (single ?? []) : (JSON.parse(double) as string);
  });
}

async function issuerCaInputs(
  context: CliContext,
  instance: Instance,
  { issuerCa }: SsoFlags,
): Promise<Trust['inputs']> {
  if (!issuerCa) return [];
  readCertificate(resolve(context.cwd, issuerCa));
  return [await brokerInput(context, instance, issuerCa, 'sso-issuer-ca.pem')];
}

function mismatch(known: Issuer, template: string, { clientId, groupsClaim }: SsoFlags): string | undefined {
  if (known.type !== 'oidc') return `its \`type\` is ${known.type}, not oidc`;
  if (known.audience !== clientId) return `its \`audience\` is ${known.audience}, not the client ID`;
  if (known.spiffeId !== template) return `its \`spiffe_id\` is not ${template}`;
  if (!known.record.includes(groupsClaim))
    return `it does not record the claim ${groupsClaim} (--groups-claim)`;
  if (groupsClaim === 'email' && known.require['email_verified']?.join() !== 'true')
    return 'it does not require `email_verified`';
  return undefined;
}
