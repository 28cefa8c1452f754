/** Implements the Approvals RPCs, which identify the caller and delegate to the approval service. */

import type { MethodDecision } from '../../../policy/decision.ts';
import { OPERATIONS } from '../../../policy/operations.ts';
import type { Viewer } from '../../approvals/approval-lists.ts';
import type { ApprovalService } from '../../approvals/approval-service.ts';
import type { VoteSignature } from '../../approvals/request/approval-request.ts';
import { missingContentText } from '../../approvals/request/outcome-texts.ts';
import type { ApprovalView } from '../../approvals/views/approval-view.ts';
import type { Voter } from '../../approvals/vote-handler.ts';
import type { EntryDraft } from '../../audit/entry/entry.ts';
import type { ApprovalsMethod } from '../../base/methods.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Caller } from '../../identity/caller.ts';
import type { CallerValidator } from '../../identity/caller-validator.ts';
import type { Call } from '../../keyuse/idempotency/call.ts';
import { type Admission, actorOf, isRequester } from '../../keyuse/withdrawal.ts';
import type { ApproveRequest__Output } from '../../proto/gen/lastmile/v1/ApproveRequest.ts';
import type { OnlyFieldsOf, RequestOf, ResponseOf } from '../../proto/message-types.ts';
import type { Handler } from '../wire/handler.ts';
import { methodCodec } from '../wire/messages.ts';
import { roleAdditions } from './role-additions.ts';

interface ApprovalsServices {
  readonly approvals: ApprovalService;
  readonly callerValidator: Pick<CallerValidator, 'identify'>;
  readonly admission: Admission;
  readonly decideMethod: (query: { spiffeId: string; method: string }) => MethodDecision;
  readonly audit: {
    readonly origin: string;
    appendRefusal(draft: EntryDraft): Promise<unknown>;
  };
}

const NOT_FOUND = 'the approval does not exist or you may not see it';
const DEFAULT_LIMIT = 100;
const MAX_LIMIT = 1000;

export function approvalsHandlers(services: ApprovalsServices): ReadonlyMap<string, Handler> {
  const { approvals } = services;
  const handlers = new Map<string, Handler>();

  function serve<M extends ApprovalsMethod, Response extends ResponseOf<'Approvals', M>>(
    name: M,
    run: ((request: RequestOf<'Approvals', M>, caller: Caller, call: Call) => Promise<Response> | Response) &
      OnlyFieldsOf<ResponseOf<'Approvals', M>, Response>,
  ): void {
    const { decode, encodeUnchecked } = methodCodec('Approvals', name);
    handlers.set(`/lastmile.v1.Approvals/${name}`, async (caller, call, payload) => {
      await services.callerValidator.identify(caller, call, `Approvals.${name}`);
      return encodeUnchecked(await run(decode(payload), caller, call));
    });
  }

  /** @throws Failure POLICY_DENIED, and reveals nothing more, if the caller is not an approver */
  async function voter(caller: Caller, name: ApprovalsMethod): Promise<Voter> {
    const approver = approvals.approverOf(caller.identity.spiffeId.id);
    if (approver === undefined) throw await denied(caller, name);
    return { approver, ...actorOf(caller) };
  }

  function decide({ identity }: Caller, name: ApprovalsMethod): MethodDecision {
    return services.decideMethod({ spiffeId: identity.spiffeId.id, method: `Approvals.${name}` });
  }

  function hasRole(caller: Caller, name: ApprovalsMethod): boolean {
    return decide(caller, name).effect !== 'deny';
  }

  /** Returns the request if the caller made it, and its rule admits the caller. */
  async function ownRequest(caller: Caller, id: string): Promise<ApprovalView | undefined> {
    const view = await approvals.get(id, actorOf(caller));
    if (view === undefined || !isRequester(caller, view.act)) return undefined;
    return services.admission(caller)(view.act, view.claimSets) ? view : undefined;
  }

  async function denied(caller: Caller, name: ApprovalsMethod): Promise<Failure> {
    const { spiffeId, ...rest } = actorOf(caller);
    await services.audit.appendRefusal({
      kind: 'method',
      subject: spiffeId,
      ...rest,
      operation: `Approvals.${name}`,
      decision: 'deny',
      reason: 'POLICY_DENIED',
      performed: 'no',
    });
    const metadata = roleAdditions(decide(caller, name), `Approvals.${name}`);
    return new Failure('POLICY_DENIED', 'the policy does not allow this', { metadata });
  }

  /** @throws Failure POLICY_DENIED */
  async function viewerOf(caller: Caller, all: boolean, key: string): Promise<Viewer> {
    if (key !== '') {
      if (!hasRole(caller, 'List')) throw await denied(caller, 'List');
      return (act) => act.key === key;
    }
    // An administrator who is also an approver gets the requests to vote on, unless they ask for all.
    const isApprover = approvals.approverOf(caller.identity.spiffeId.id) !== undefined;
    const seesAll = (all || !isApprover) && hasRole(caller, 'List');
    return seesAll ? () => true : (await voter(caller, 'List')).approver;
  }

  async function listed(viewer: Viewer, all: boolean, limit: number) {
    if (!all && limit === 0) {
      const { views, isOpenComplete, isApprovedComplete } = await approvals.pending(viewer, DEFAULT_LIMIT);
      return { views, truncated: !isOpenComplete || !isApprovedComplete };
    }
    const most = limit === 0 ? DEFAULT_LIMIT : Math.min(limit, MAX_LIMIT);
    const { views, isComplete } = all
      ? await approvals.history(viewer, most + 1)
      : { views: await approvals.list(viewer, { limit: most + 1 }), isComplete: true };
    return { views: views.slice(0, most), truncated: !isComplete || views.length > most };
  }

  serve('List', async ({ all, limit, key }, caller) => {
    const viewer = await viewerOf(caller, all, key);
    const cursor = await approvals.cursor();
    const { views, truncated } = await listed(viewer, all, limit);
    return { approvals: views.map(wireApproval), cursor, truncated, key };
  });

  serve('Get', async ({ id }, caller) => {
    const approver = approvals.approverOf(caller.identity.spiffeId.id);
    const view = (await approvals.get(id, { approver })) ?? (await ownRequest(caller, id));
    if (view !== undefined) return { approval: wireApproval(view) };
    if (approver === undefined) throw await denied(caller, 'Get');
    throw new Failure('REQUEST_INVALID', NOT_FOUND);
  });

  serve('GetAttachment', async ({ id }, caller) => {
    const own = await ownRequest(caller, id);
    // A workload sent its own content. A policy's difference may hold what its proposer must not see.
    const isOwnContent = OPERATIONS.some((operation) => operation === own?.act.operation);
    const who = isOwnContent ? actorOf(caller) : (await voter(caller, 'GetAttachment')).approver;
    const content = await approvals.attachment(id, who);
    if (content !== undefined) return { content };
    const view = await approvals.get(id, typeof who === 'string' ? { approver: who } : who);
    throw new Failure('REQUEST_INVALID', view === undefined ? NOT_FOUND : missingContentText(view));
  });

  serve('Approve', async (request, caller) => {
    const by = await voter(caller, 'Approve');
    const person = request.approver === '' ? by.approver : request.approver;
    const { id, contentProof } = request;
    const view = await approvals.approve(id, person, signatureOf(request), by, contentProof);
    return { approval: wireApproval(view) };
  });

  serve('Reject', async ({ id, reason }, caller) => {
    const by = await voter(caller, 'Reject');
    return { approval: wireApproval(await approvals.reject(id, reason, by)) };
  });

  serve('Withdraw', async ({ id }, caller) => {
    const by = actorOf(caller);
    const isOperator = (await ownRequest(caller, id)) === undefined;
    if (isOperator && !hasRole(caller, 'Withdraw')) throw await denied(caller, 'Withdraw');
    return { approval: wireApproval(await approvals.withdraw(id, by, isOperator)) };
  });

  serve('Watch', async ({ cursor }, caller, call) => {
    const { approver, spiffeId } = await voter(caller, 'Watch');
    const giveUp = new AbortController();
    const stop = (): void => giveUp.abort();
    const timer = setTimeout(stop, Math.max(0, call.answerBy - performance.now()));
    call.addEventListener('abort', stop);
    try {
      const changes = await approvals.changes(approver, cursor, giveUp.signal);
      // Check again after the long poll: an approver who was removed or frozen meanwhile must not receive the changes.
      if (approvals.approverOf(spiffeId) !== approver) throw await denied(caller, 'Watch');
      return { approvals: changes.views.map(wireApproval), cursor: changes.cursor };
    } finally {
      clearTimeout(timer);
      call.removeEventListener('abort', stop);
    }
  });

  serve('AcceptState', async ({ reason }, caller) => {
    const by = actorOf(caller);
    if (!hasRole(caller, 'AcceptState')) throw await denied(caller, 'AcceptState');
    const { voided, leafIndex } = await approvals.acceptState(by, reason);
    return { voided, log: { origin: services.audit.origin, leafIndex } };
  });

  return handlers;
}

function signatureOf(request: ApproveRequest__Output): VoteSignature {
  const { sshsig, jws, webauthn } = request;
  if (sshsig) return { method: 'sshsig', signature: sshsig };
  if (jws) return { method: 'jws', signature: jws };
  if (webauthn) {
    const { credentialId, authenticatorData, clientDataJson, signature } = webauthn;
    return { method: 'webauthn', credentialId, authenticatorData, clientDataJson, signature };
  }
  throw new Failure('REQUEST_INVALID', 'an approval needs a signature: set sshsig, jws or webauthn');
}

function wireApproval(view: ApprovalView) {
  const { quorum } = view;
  return {
    id: view.id,
    state: view.state,
    act: view.document,
    approvals: view.approvals,
    approvalsNeeded: view.approvalsNeeded,
    openBranches: view.openBranches.map((seats) => ({ seats })),
    waitsUntil: view.waitsUntil,
    openSeats: view.openSeats,
    blocked: view.blocked,
    groups: quorum.groups,
    methods: quorum.methods,
    votes: view.votes,
    used: view.used,
    openedAt: view.openedAt,
    closedAt: view.closedAt,
    why: view.why,
    reason: view.reason,
    closedBy: view.closedBy,
    claims: view.claims,
    digest: view.digest,
    keyVersion: view.keyVersion,
    emergency: quorum.emergency,
    leafIndex: view.openedLeaf,
    earlierRejections: view.earlierRejections,
    moreRejections: view.moreRejections,
  };
}
