/** Notices the responses that a broker cut short, so that no command can print a part as if it were the whole. */

import type { AdminMethod, ApprovalsMethod, AuditMethod } from '../../base/methods.ts';
import type { ResponseObserver } from '../../client/control-client.ts';
import type { RequestOf, ResponseOf } from '../../client/unary-method.ts';
import type { Omission } from '../../evidence/shared/omissions.ts';
import type { AdminDefinition } from '../../proto/gen/lastmile/v1/Admin.ts';
import type { ApprovalsDefinition } from '../../proto/gen/lastmile/v1/Approvals.ts';
import type { AuditDefinition } from '../../proto/gen/lastmile/v1/Audit.ts';

type Definitions = { [M in AdminMethod as `Admin.${M}`]: AdminDefinition[M] } & {
  [M in AuditMethod as `Audit.${M}`]: AuditDefinition[M];
} & { [M in ApprovalsMethod as `Approvals.${M}`]: ApprovalsDefinition[M] };

interface Cut<Request, Response> {
  /** A command that reports the same `what` replaces this omission, for example to name its own options. */
  readonly what: string;
  /** Returns how many items are missing, or only whether any are. */
  missing?(response: Response): number | boolean | undefined;
  /** For an RPC with pages: returns the cursor of the next page, or a falsy value on the last. */
  next?(response: Response): unknown;
  /** Returns the cursor of the page that a request asks for. */
  asked?(request: Request): unknown;
}

const BACKWARDS = {
  next: ({ continueBefore }: { continueBefore: number }) => continueBefore,
  asked: ({ before }: { before?: unknown }) => before,
};

/** test/conformance/command-runner.test.ts fails if a response has a field for a cut that this table does not read. */
const CUTS: {
  readonly [Rpc in keyof Definitions]?: Cut<RequestOf<Definitions[Rpc]>, ResponseOf<Definitions[Rpc]>>;
} = {
  'Admin.GetStatus': { what: 'less urgent lines of renewals', missing: ({ renewals }) => renewals?.omitted },
  'Admin.ListBudgets': { what: 'counters', missing: ({ omitted }) => omitted },
  'Admin.ListCertificates': { what: 'older certificates', ...BACKWARDS },
  'Admin.ListPolicies': {
    what: 'lines of large changes',
    missing: ({ activations }) => activations.some(({ omittedDifferences }) => omittedDifferences > 0),
  },
  'Admin.RebuildAuditIndex': {
    what: 'entries that were not indexed again',
    next: ({ continueFrom }) => continueFrom,
    asked: ({ fromLeaf }) => fromLeaf,
  },
  'Admin.RetireKeyVersions': {
    what: 'newer key versions',
    next: ({ more, versions }) => more && (versions.at(-1)?.version ?? true),
    asked: ({ afterVersion }) => afterVersion,
  },
  'Admin.RevokeCertificates': { what: 'older certificates to revoke', ...BACKWARDS },
  'Approvals.List': { what: 'older requests', missing: ({ truncated }) => truncated },
  'Audit.Count': { what: 'older entries that were not counted', ...BACKWARDS },
  'Audit.CountUses': { what: 'older uses that were not counted', ...BACKWARDS },
  'Audit.Export': {
    what: 'later entries of the export',
    next: ({ nextPageToken }) => nextPageToken,
    asked: ({ pageToken }) => pageToken,
  },
};

/** Observes all connections of one command. Reading the next page withdraws the omission of the page before it. */
export function cutObserver(omit: (omission: Omission) => void): ResponseObserver {
  const cuts: Readonly<Record<string, Cut<unknown, unknown>>> = CUTS;
  const unreadPages = new Map<string, Set<unknown>>();
  return (rpc, request, response) => {
    const cut = cuts[rpc];
    if (cut === undefined) return;
    const { what } = cut;
    const missing = cut.missing?.(response);
    if (missing) omit(missing === true ? { what } : { what, count: missing });
    const unread = unreadPages.getOrInsert(rpc, new Set());
    const isContinued = unread.delete(cut.asked?.(request));
    const next = cut.next?.(response);
    if (next) {
      unread.add(next);
      omit({ what });
    } else if (isContinued && unread.size === 0) omit({ what, count: 0 });
  };
}
