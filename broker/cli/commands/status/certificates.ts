/** Implements `status --certificates`, which compares what the broker sees in use with the files on this host. */

import { relative } from 'node:path';
import { commandName, lastmile } from '../../../base/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { fromNow, isOverdue, isShortLived } from '../../../identity/x509/lifetime.ts';
import type { DueCertificate__Output as DueCertificate } from '../../../proto/gen/lastmile/v1/DueCertificate.ts';
import type { GetStatusResponse__Output as Status } from '../../../proto/gen/lastmile/v1/GetStatusResponse.ts';
import type { LastmileConfig } from '../../../server/config/config.ts';
import type { Answer } from '../../runner/answer.ts';
import type { ConnectionFlags } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { fields } from '../../shared/output.ts';
import { findDeployment } from '../ca/authority/ca-connection.ts';
import { spiffeIdIn } from '../ca/authority/identity-files.ts';
import { isSelfRenewing } from '../ca/authority/self-renewing.ts';
import { hasOtherIssuer, isDue, lifetimeOf, withAccess } from '../ca/due.ts';
import { type Holder, readInventory } from '../ca/holders.ts';
import { abridged } from '../ca/remote-holders.ts';
import { omitFurtherDue } from './due-limit.ts';
import { renewalsJson, renewalsText } from './renewals.ts';

export async function certificatesAnswer(
  context: CliContext,
  flags: ConnectionFlags,
  status: Status,
): Promise<Answer> {
  const { certificates, renewals } = status;
  if (!certificates || !renewals) {
    throw new CliError(EXIT.failed, 'the broker did not list the certificates in use');
  }
  const { config } = await findDeployment(context, flags);
  const { holders } = readInventory(context, config);
  const unreported = holders
    .filter((holder) => isDue(config, holder) && needsAttention(holder))
    .filter((holder) => !certificates.due.some((one) => isHeldBy(one, holder)));
  const local = (await withAccess(context, flags, config, unreported)).map(dueFile);
  const due = [...certificates.due, ...local]
    .sort((a, b) => a.notAfterMs - b.notAfterMs)
    .map((one) => ({
      kind: one.kind,
      name: one.name,
      expires: new Date(one.notAfterMs).toISOString(),
      steps: stepsFor(one, config, holders),
    }));
  const sections = due.map(({ name, expires, steps }) =>
    fields([
      ['certificate', name],
      ['expires', `${expires}, ${fromNow(Date.parse(expires), Date.now())}`],
      ...steps.map((step) => ['next', step] as const),
    ]),
  );
  const text = sections.join('\n') || 'No certificate in use is close to its expiry.\n';
  omitFurtherDue(context, status);
  return {
    text: () => text + renewalsText(renewals),
    json: { due, ...renewalsJson(renewals) },
    verdict: () => requireNoneDue(due.map(({ name }) => name)),
  };
}

function requireNoneDue(due: readonly string[]): void {
  if (due.length === 0) return;
  throw new CliError(EXIT.failed, `certificates to replace: ${abridged(due)}`, {
    advice: `follow the printed steps; a client stays listed until it connects to this broker with its new certificate, and for a day after it last connected with the old one; if it is idle, run ${lastmile`identity show --as PROFILE`} on its host; if nobody needs the certificate, use ${commandName('ca dismiss')}`,
  });
}

/** Software renews a short-lived certificate when it is next needed. */
function needsAttention(holder: Holder): boolean {
  const lifetime = lifetimeOf(holder);
  return !isShortLived(lifetime) && isOverdue(lifetime, Date.now());
}

function isHeldBy({ kind, name, file }: DueCertificate, holder: Holder): boolean {
  return kind === 'client' ? holder.names.includes(name) : file === holder.file;
}

function dueFile(holder: Holder): DueCertificate {
  return {
    kind: 'file',
    name: spiffeIdIn(holder.old),
    file: holder.file,
    notAfterMs: lifetimeOf(holder).notAfter,
    advice: `replace ${holder.file} with a new certificate from its issuer`,
  };
}

function stepsFor(due: DueCertificate, config: LastmileConfig, all: readonly Holder[]): string[] {
  if (due.kind === 'client' && isSelfRenewing(config, due.name)) {
    if (due.notAfterMs < Date.now()) {
      return [
        'a host did not start to renew itself in time: see docs/guides/renew-automatically.md#start-again',
      ];
    }
    return [
      'a host has not started to renew itself: enable its timer, as in docs/guides/renew-automatically.md',
    ];
  }
  const holders = all.filter((holder) => isHeldBy(due, holder) && !hasOtherIssuer(config, holder));
  if (holders.length === 0) return [due.advice];
  const renewals = holders
    .filter((holder) => isDue(config, holder))
    .map(
      ({ file }) => `renew ${file}: attach the CA, and run ${lastmile`ca renew --if-due --ca-dir CA_DIR`}`,
    );
  const copies = holders
    .filter(({ isBroker }) => !isBroker)
    .map(
      ({ file }) =>
        `copy ${file} to ${relative(config.directory, file)} in the instance directory of every other host that has its key`,
    );
  if (renewals.length > 0) return [...renewals, ...copies];
  if (copies.length === 0) return [due.advice];
  return [...copies, `for a host with another key, ${due.advice}`];
}
