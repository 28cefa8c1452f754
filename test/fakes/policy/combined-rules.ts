/** Builds policies and queries for tests of requests that two rules decide together. */

import { compilePolicy } from '../../../policy/decide/compile.ts';
import type { DecisionInputs, KeyUseQuery } from '../../../policy/decision.ts';
import type { Operation } from '../../../policy/operations.ts';
import { policyBytes, rules } from './rule-lines.ts';

export const NOON = Date.parse('2026-06-01T12:00:00Z');

const approvers = ['p', 'q'].map((id) => {
  const jwk = { kty: 'OKP', crv: 'Ed25519', x: Buffer.alloc(32, id).toString('base64url') };
  return { id, keys: [{ method: 'jws', publicKey: JSON.stringify(jwk) }] };
});

export const quorumOf = (approvals: number): string =>
  `quorum: {approvals: ${approvals}, of: g, within: 1h, covers: rule}`;

export function policyWithApprovers(...lines: string[]) {
  const text = `${rules(...lines)}approvers: ${JSON.stringify(approvers)}\ngroups: {g: [p, q]}\n`;
  return compilePolicy(policyBytes(text), { hash: 'h' });
}

/** Returns a request for the workload and key of `base` in rule-lines.ts. */
export function queryAtNoon(
  operation: Operation,
  algorithm: string,
  inputs: Partial<DecisionInputs> = {},
): KeyUseQuery {
  return {
    spiffeId: 'spiffe://example.org/w',
    operation,
    key: 'k',
    algorithm,
    decisionInputs: {
      now: NOON,
      clockDoubtMs: 0,
      bytes: 1,
      content: 'message',
      version: 0,
      peerAddress: '',
      evidence: ['x509-svid'],
      ...inputs,
    },
  };
}
