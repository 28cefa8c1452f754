/** Implements Audit.Export: this broker's section of a bundle, with the attachments that the caller may see. */

import { compileScope } from '../../../../policy/rule/scope.ts';
import { parseEntry } from '../../../audit/entry/entry-format.ts';
import { readEvidence, unlessGone } from '../../../audit/export/attachments.ts';
import type { Disclosure } from '../../../audit/export/page-writer.ts';
import type { LogReader } from '../../../audit/reader/log-reader.ts';
import type { EvidenceStore } from '../../../audit/write/evidence-store.ts';
import { Failure } from '../../../common/errors/failure.ts';
import { parseTrailRequest, type TrailSource, trailPage, trailReadDetail } from '../../wire/trail-page.ts';
import { requireExactNames } from '../filter-values.ts';
import { type FormerMemberServices, formerMembersOf } from '../final-log-service.ts';
import {
  type OperatorMethods,
  type OperatorMethodsServices,
  operatorOf,
  type Permission,
} from '../operator-methods.ts';
import type { PolicyVersions } from '../policy-service.ts';

interface ExportServices extends TrailSource, Pick<OperatorMethodsServices, 'policy'> {
  readonly reader: Pick<LogReader, 'history'>;
  readonly evidence: Pick<EvidenceStore, 'read'>;
  readonly policies: () => Pick<PolicyVersions, 'read'>;
}

export function serveExport(
  { serve, auditRead, flushRefusals }: OperatorMethods,
  services: ExportServices & FormerMemberServices,
): void {
  serve('Audit', 'Export', async (request, permission, call) => {
    const { workload } = request;
    if (!/^[!-~]{1,2048}$/.test(workload))
      throw new Failure('REQUEST_INVALID', 'workload must be a single SPIFFE ID');
    requireExactNames({ workload, credential: '', key: '' });
    const query = parseTrailRequest(workload, request);
    // Always false if the scope names keys, because even the chain's length reveals uses of other keys.
    const inScope = compileScope(permission.decision.scope)({ subject: workload });
    await flushRefusals();
    await auditRead(permission, { ...trailReadDetail(query), ...(inScope ? {} : { outOfScope: true }) });
    if (!inScope) {
      throw new Failure(
        'POLICY_DENIED',
        "a bundle contains all of a workload's entries, and your role's scope does not cover them",
        { because: 'role-scoped' },
      );
    }
    const page = await trailPage(services, query, disclosureTo(permission, services), call);
    return {
      ...page,
      start: await services.reader.history.start(),
      formerMembers: await formerMembersOf(services),
    };
  });
}

function disclosureTo(permission: Permission, services: ExportServices): Disclosure {
  const { scope } = permission.decision;
  const { reader } = services.exported();
  const decide = (method: string) =>
    services.policy().decideMethod({ spiffeId: operatorOf(permission), method });
  const readers = {
    // A policy names every workload and key, which a scoped role must not learn.
    policy: async (hash: string) =>
      scope === undefined || decide('Admin.GetPolicy').effect === 'allow'
        ? await services.policies().read(hash)
        : undefined,
    async evidence(digest: string, signal: AbortSignal | undefined) {
      const decision = decide('Audit.GetEvidence');
      if (decision.effect !== 'allow') return undefined;
      const sources = { reader, evidence: services.evidence };
      return await readEvidence(sources, digest, compileScope(decision.scope), signal);
    },
    async cited(leaf: string) {
      const bytes = await reader.getEntry(Number(leaf));
      return bytes !== undefined && compileScope(scope)(parseEntry(bytes)) ? bytes : undefined;
    },
  };
  return {
    isShown: () => true,
    attachment: ({ type, name }, signal) => unlessGone(readers[type](name, signal)),
  };
}
