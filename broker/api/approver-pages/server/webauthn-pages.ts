/** Handles the API calls of the approvers' pages: sign-in, listing approvals, and voting. */

import type { Approver } from '../../../../policy/quorum.ts';
import { requireReason } from '../../../approvals/refusals.ts';
import type { VoteSignature } from '../../../approvals/request/approval-request.ts';
import { Failure } from '../../../common/errors/failure.ts';
import type { Log } from '../../../common/telemetry/log.ts';
import {
  type ApprovalDetail,
  type ApprovalList,
  type AttachedContent,
  MAX_PAGE_BODY_BYTES,
  type PageCall,
  type PageResponse,
  type PasskeyAssertion,
  type SignedIn,
  type SignInChallenge,
  type VoteResult,
} from '../../../proto/page-calls.ts';
import { type SignIn, SignInRefused, type SignIns } from './webauthn-sign-in.ts';

export interface SignedInApprover {
  readonly approver: string;
  readonly spiffeId: string | undefined;
  readonly peer: string;
}

/** The approval operations available to the pages. Each is limited to the approvals that the approver may see. */
export interface PageApprovals {
  /** Returns the requests that this approver can still approve or reject, and the latest closed ones. */
  list(person: SignedInApprover): Promise<Omit<ApprovalList, keyof SignedIn>>;
  /** Returns undefined if the approval does not exist or this approver may not see it. */
  get(person: SignedInApprover, id: string): Promise<ApprovalDetail | undefined>;
  /** Returns the content, or why the broker does not have it, or undefined like `get`. */
  attachment(person: SignedInApprover, id: string): Promise<Uint8Array | string | undefined>;
  /** Verifies against the broker's copy of the request. Resolves to the state once audited. @throws Failure */
  approve(
    person: SignedInApprover,
    id: string,
    signature: VoteSignature,
    contentProof: string,
  ): Promise<string>;
  /** A rejection is final. @throws Failure */
  reject(person: SignedInApprover, id: string, reason: string): Promise<VoteResult>;
}

interface ApproverPagesOptions {
  readonly signIns: SignIns;
  readonly pageApprovals: PageApprovals;
  /** Returns Unix time in milliseconds, used only for display. */
  readonly now: () => number;
  readonly log: Log;
}

const SIGNED_OUT: PageResponse = {
  ok: false,
  reason: 'signed-out',
  message: 'Sign in with your passkey.',
  signIn: null,
};

/** A request body that our pages would never send. */
class Malformed extends Error {
  override readonly name = 'Malformed';
}

/** Unauthenticated callers learn nothing about names, approvals or enrolled approvers. */
export class ApproverPages {
  readonly #options: ApproverPagesOptions;

  constructor(options: ApproverPagesOptions) {
    this.#options = options;
  }

  /** Never rejects. */
  async call(call: PageCall): Promise<PageResponse> {
    try {
      return await this.#dispatch(call);
    } catch (error) {
      if (error instanceof SignInRefused) return { ok: false, reason: error.reason, message: error.message };
      if (error instanceof Malformed) return { ok: false, reason: 'request-invalid', message: error.message };
      if (error instanceof Failure && error.reason !== 'INTERNAL') return refusalOf(error);
      this.#options.log('error', 'internal error', {
        method: `page ${call.name}`,
        error: error instanceof Error ? (error.stack ?? error.message) : String(error),
      });
      return { ok: false, reason: 'unavailable', message: 'internal error' };
    }
  }

  onGatewayExit(): void {
    this.#options.signIns.endAll();
  }

  async #dispatch(call: PageCall): Promise<PageResponse> {
    const { signIns } = this.#options;
    const body = readBody(call.body);
    switch (call.name) {
      case 'sign-in-challenge':
        return ok<SignInChallenge>({
          challenge: Buffer.from(signIns.challenge()).toString('base64url'),
        });
      case 'sign-in':
        return this.#signIn(call, parseAssertion(body));
      case 'sign-out':
        signIns.end(call.signIn);
        return { ok: true, body: {}, signIn: null };
      case 'approvals':
      case 'approval':
      case 'attachment':
      case 'approve':
      case 'reject': {
        const signIn = signIns.find(call.signIn, call.peer, body['isIdle'] === true);
        return signIn === undefined ? SIGNED_OUT : this.#dispatchSignedIn(call.name, signIn, call.peer, body);
      }
      default:
        return call.name satisfies never;
    }
  }

  async #signIn(call: PageCall, assertion: PasskeyAssertion): Promise<PageResponse> {
    const { signIns, log } = this.#options;
    // A new sign-in from the same browser invalidates the old secret.
    signIns.end(call.signIn);
    try {
      const { secret, signIn } = await signIns.signIn(assertion, call.peer);
      log('info', 'approver signed in to the pages', {
        approver: signIn.approver.id,
        peer: call.peer,
      });
      return { ok: true, body: this.#signedIn(signIn), signIn: secret };
    } catch (error) {
      if (error instanceof SignInRefused && error.reason === 'refused')
        log('warn', 'sign-in to the pages refused', { peer: call.peer });
      throw error;
    }
  }

  async #dispatchSignedIn(
    name: 'approvals' | 'approval' | 'attachment' | 'approve' | 'reject',
    signIn: SignIn,
    peer: string,
    body: Readonly<Record<string, unknown>>,
  ): Promise<PageResponse> {
    const { pageApprovals, log } = this.#options;
    const { id: approver, spiffeId } = signIn.approver;
    const person: SignedInApprover = { approver, spiffeId, peer };
    if (name === 'approvals')
      return ok<ApprovalList>({ ...this.#signedIn(signIn), ...(await pageApprovals.list(person)) });
    const id = textField(body, 'id', 128);
    switch (name) {
      case 'approval': {
        const detail = await pageApprovals.get(person, id);
        if (detail === undefined) return notFound();
        return ok<ApprovalDetail & SignedIn>({ ...this.#signedIn(signIn), ...detail });
      }
      case 'attachment': {
        const content = await pageApprovals.attachment(person, id);
        if (content === undefined) return notFound();
        if (typeof content === 'string') return notFound(content);
        return ok<AttachedContent>({ content: Buffer.from(content).toString('base64') });
      }
      case 'approve': {
        const assertion = parseAssertion(body);
        // Another approver's passkey would cast that approver's vote, so reject it to prevent mistakes.
        if (!isPasskeyOf(signIn.approver, assertion.credentialId))
          throw new Failure('POLICY_DENIED', 'this passkey is not one of yours');
        const state = await pageApprovals.approve(
          person,
          id,
          { method: 'webauthn', ...assertion },
          Object.hasOwn(body, 'contentProof') ? textField(body, 'contentProof', 64) : '',
        );
        log('info', 'approved on the pages', { approver, approval: id });
        return ok<VoteResult>({ state });
      }
      case 'reject': {
        const reason = textField(body, 'reason', MAX_PAGE_BODY_BYTES).trim();
        if (reason === '')
          throw new Malformed('enter a reason: it is shown to the requester and recorded in the audit log');
        requireReason(reason);
        const result = await pageApprovals.reject(person, id, reason);
        log('info', 'rejected on the pages', { approver, approval: id });
        return ok(result);
      }
      default:
        return name satisfies never;
    }
  }

  #signedIn({ approver, leftMs }: SignIn): SignedIn {
    return {
      approver: approver.id,
      credentialIds: approver.keys.flatMap((key) => (key.method === 'webauthn' ? [key.credentialId] : [])),
      signedInUntil: new Date(this.#options.now() + leftMs).toISOString(),
    };
  }
}

function ok<T extends object>(body: T): PageResponse {
  return { ok: true, body };
}

function notFound(message = 'the approval does not exist or you may not see it'): PageResponse {
  return { ok: false, reason: 'not-found', message };
}

function refusalOf({ reason, message }: Failure): PageResponse {
  switch (reason) {
    case 'BUSY':
    case 'RATE_LIMITED':
      return { ok: false, reason: 'too-many-requests', message };
    case 'AUDIT_UNAVAILABLE':
    case 'AUDIT_INCONSISTENT':
    case 'STATE_UNAVAILABLE':
    case 'DEADLINE_EXCEEDED':
      return { ok: false, reason: 'unavailable', message };
    case 'REQUEST_INVALID':
      return { ok: false, reason: 'request-invalid', message };
    default:
      return { ok: false, reason: 'refused', message };
  }
}

function isPasskeyOf(approver: Approver, credentialId: string): boolean {
  return approver.keys.some((key) => key.method === 'webauthn' && key.credentialId === credentialId);
}

function readBody(text: string): Readonly<Record<string, unknown>> {
  let parsed: unknown;
  try {
    parsed = JSON.parse(text);
  } catch (cause) {
    throw new Malformed('the request is not JSON', { cause });
  }
  if (typeof parsed !== 'object' || parsed === null || Array.isArray(parsed))
    throw new Malformed('the request is not a JSON object');
  return parsed as Readonly<Record<string, unknown>>;
}

function textField(body: Readonly<Record<string, unknown>>, name: string, maxCharacters: number): string {
  const value = Object.hasOwn(body, name) ? body[name] : undefined;
  if (typeof value !== 'string' || value.length > maxCharacters || !value.isWellFormed())
    throw new Malformed(`\`${name}\` must be text of at most ${maxCharacters} characters`);
  return value;
}

function parseAssertion(body: Readonly<Record<string, unknown>>): PasskeyAssertion {
  const bytes = (name: string, maxBytes: number): string => {
    const value = textField(body, name, Math.ceil((maxBytes * 4) / 3));
    if (!/^[A-Za-z0-9_-]+$/.test(value)) throw new Malformed(`\`${name}\` must be base64url`);
    return value;
  };
  return {
    credentialId: bytes('credentialId', 1023),
    authenticatorData: bytes('authenticatorData', 1024),
    clientDataJson: bytes('clientDataJson', 4096),
    signature: bytes('signature', 1024),
  };
}
