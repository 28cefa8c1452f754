/** Defines `lastmile identity`, which shows how the broker identifies the caller, and renews its certificate. */

import type { Command } from 'commander';
import type { AppraisedEvidence, ConnectOptions, Identity } from '../../../client/client.ts';
import { STATEMENT_OPTIONS } from '../../input/context-options.ts';
import { ANSWER, type Answer } from '../../runner/answer.ts';
import { OWN_CONNECTIONS } from '../../runner/connections.ts';
import { commandsOf } from '../../runner/runner.ts';
import { loginCertificate, withWorkloadClient } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { lazy } from '../../shared/lazy.ts';
import { fields, table } from '../../shared/output.ts';

const renewOwnCertificate = lazy(async () => (await import('./renew.ts')).renewOwnCertificate);

/** Other commands add a proof on demand, so send one unless the profile forbids it, or it would show as missing. */
export function withProof({ proof }: ConnectOptions): Partial<ConnectOptions> {
  return { proof: proof === 'never' ? proof : 'always' };
}

export function addIdentity(program: Command, context: CliContext): void {
  const identity = program.command('identity').description('Show your identity, or renew your certificate.');
  defineShow(identity, context, 'show', 'identity show');
  commandsOf(identity, context)('renew', {
    description:
      "Renew your certificate, with a new key. Replaces the profile's files without failing a running client's call, and is safe to repeat. Run it every day on the service's host, after an operator has run `ca auto-renew`.",
    examples: ['lastmile identity renew --as orders'],
    connection: OWN_CONNECTIONS,
    timeoutSeconds: 30,
    run: (_, { flags }) => renewOwnCertificate(context, flags),
    ...ANSWER,
  });
}

export function defineShow(parent: Command, context: CliContext, name: string, path: string): void {
  commandsOf(parent, context)(name, {
    summary: 'show your identity and the rules that apply to it',
    description:
      'Show your identity and the rules that apply to it. Prints your SPIFFE ID, its roles and evidence, the claims that rules can inspect, and each matching allow rule with any requirements that you do not meet. For a person’s login, prints what its certificate holds.',
    options: STATEMENT_OPTIONS,
    examples: [`lastmile ${path} --as payments`],
    connection: OWN_CONNECTIONS,
    prepare: ({ flags }) => loginCertificate(context, flags),
    async run(_, { flags, prepared: certificate }): Promise<Answer> {
      if (certificate !== undefined) return await describeLogin(certificate);
      const identity = await withWorkloadClient(context, flags, (client) => client.identity(), withProof);
      return { json: identity, text: () => identityTexts(identity, true).join('\n') };
    },
    ...ANSWER,
  });
}

async function describeLogin(certificate: string): Promise<Answer> {
  const { savedLogin } = await import('../login/saved-login.ts');
  const login = savedLogin(certificate);
  const text = fields([
    ['person', login.spiffeId],
    ['login ID', login.loginId],
    ['credential', login.credentialSha256],
    ['valid until', `${login.notAfter.toISOString()}, unless it was frozen or revoked`],
    ['evidence', login.evidence.flatMap(evidenceLines)],
  ]);
  return { json: login, text: () => text };
}

export function identityTexts(identity: Identity, inDetail: boolean): string[] {
  const { onBehalfOf, rules } = identity;
  const lines = (evidence: AppraisedEvidence): string[] =>
    evidenceLines(evidence).slice(0, inDetail ? undefined : 1);
  const who = fields([
    ['workload', identity.spiffeId],
    ['roles', identity.roles?.join(', ')],
    ['credential', identity.credentialSha256],
    ['valid until', identity.notAfter.toISOString()],
    ['evidence', identity.evidence.flatMap(lines)],
    ['on behalf of', onBehalfOf && [onBehalfOf.subject, ...lines(onBehalfOf.evidence)]],
    ['prior actors', onBehalfOf?.priorActors],
    ['proof', identity.proven ? "this request was signed with the workload's key" : undefined],
  ]);
  if (!inDetail) return [who];
  if (rules.length === 0) return [who, 'no allow rule matches this workload, so it cannot use any key\n'];
  const rows = rules.map(({ id, keys, operations, missing }) => [
    id,
    keys.join(' '),
    operations.join(' '),
    missing.join('; ') || '-',
  ]);
  return [who, table(['RULE', 'KEYS', 'OPERATIONS', 'MISSING'], rows)];
}

function evidenceLines({
  kind,
  issuer,
  strength,
  bearer,
  sub,
  issuedAt,
  digest,
  claims,
}: AppraisedEvidence): string[] {
  return [
    kind === 'statement'
      ? `statement of ${issuer}`
      : `${kind} of ${issuer}, strength ${strength}, ${bearer ? 'began as a bearer token' : 'issued for this key'}`,
    `  sub ${kind === 'statement' && sub === '' ? 'each digest that it lists' : sub}`,
    ...(issuedAt === undefined ? [] : [`  issued ${issuedAt.toISOString()}`]),
    `  digest ${digest}`,
    ...Object.entries(claims).map(([name, value]) => `  claim ${name} = ${value}`),
  ];
}
