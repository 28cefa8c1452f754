/** Puts into words the terms of a quorum that the signed document lacks. */

import type { ApprovalMethod, Quorum } from '../../../../policy/quorum.ts';
import { describeBranches, describeSeats } from '../../../../policy/rule/describe-quorum.ts';
import { branchesOf } from '../../../../policy/rule/seats.ts';
import type { ApprovalDetail, SignedRequest } from '../../../proto/page-calls.ts';

/** A sentence, or the member through which the page already shows the term. */
type Presentation = ((quorum: Quorum) => string | false) | keyof SignedRequest | keyof ApprovalDetail;

const METHODS: Readonly<Record<ApprovalMethod, string>> = {
  sshsig: 'an SSH key',
  jws: 'a JWS key',
  webauthn: 'a passkey',
};

/** A term of `Quorum` without an entry does not compile. */
const TERMS: Readonly<Record<keyof Quorum, Presentation>> = {
  approvals: 'approvalsNeeded',
  groups: (quorum) => !quorum.all && !quorum.any && !quorum.each && `Needs ${describeSeats([quorum])}.`,
  each: ({ each }) =>
    each !== undefined &&
    `Needs ${each.map((one) => describeBranches(branchesOf(one))).join('; and ')}. A vote counts in each.`,
  all: 'all',
  any: 'any',
  waitMs: 'waitSeconds',
  withinMs: 'notAfter',
  uses: 'uses',
  methods: ({ methods }) => `Approvers sign with ${methodsText(methods)}.`,
  withoutPresence: ({ withoutPresence }) => withoutPresence && 'Security keys need no touch or PIN.',
  blind: 'content',
  covers: 'content',
  bind: 'bound',
  emergency: 'isEmergency',
};

function methodsText(methods: readonly ApprovalMethod[]): string {
  return new Intl.ListFormat('en-GB', { type: 'disjunction' }).format(
    methods.map((method) => METHODS[method]),
  );
}

export function unsignedTerms(quorum: Quorum): string[] {
  return Object.values(TERMS)
    .map((term) => typeof term === 'function' && term(quorum))
    .filter((sentence) => sentence !== false);
}
