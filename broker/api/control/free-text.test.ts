import protobuf from 'protobufjs';
import { expect, it } from 'vitest';
import { declaredMethods, messageType } from '../../proto/codec.ts';
import { limitFreeText } from './free-text.ts';

/** Names, times, codes and documents. Their handlers parse them or look them up, so they are not free text. */
const PARSED = new Set(
  `accept after algorithm algorithms approver at authenticatorData base before beforeDrain by changedAt ckaId
  clientDataJson completeSince content contentProof credential credentialId credentialKey cursor deadline decision digest
  dimension dnsNames encryptionContext end evidence facts file id identity ids jws key keys kind label mechanism name names
  onBehalfOf operation origin origins override pageToken path peerAddress plan policyHash publicKey publicKeyPem purpose
  reasonCode replacedBy replaces root selectors serial serials signals signature since sshsig subject summary tenant token
  tokenSerial tokens totals until unwrappingKey use values verify without workload workloads`.split(/\s+/),
);
/** Free text with the limits of a workload's context and of an approver's reason. */
const LIMITED_ELSEWHERE =
  /^(Admin\.ExplainPolicy context\.(tool|ticket|artefact|reason)|Approvals\.(Reject|AcceptState) reason)$/;

function stringPaths(type: protobuf.Type, outer: protobuf.Type[] = []): string[][] {
  if (outer.includes(type)) return [];
  return type.fieldsArray.flatMap(({ name, resolvedType, type: scalar }) => {
    if (resolvedType instanceof protobuf.Type)
      return stringPaths(resolvedType, [...outer, type]).map((path) => [name, ...path]);
    return scalar === 'string' && !PARSED.has(name) ? [[name]] : [];
  });
}

function isShortened(path: string[], text: string): boolean {
  const request = path.reduceRight<object | string>((value, name) => ({ [name]: value }), text) as object;
  limitFreeText(request);
  return JSON.stringify(request).includes('…');
}

it('shortens every string field of a control request that no handler parses, if it exceeds 256 bytes', () => {
  const fields = (['Admin', 'Audit', 'Approvals'] as const)
    .flatMap((service) =>
      declaredMethods([service]).flatMap(({ name, requestType }) =>
        stringPaths(messageType(requestType)).map((path) => ({
          service,
          path,
          name: `${service}.${name} ${path.join('.')}`,
        })),
      ),
    )
    .filter(({ name }) => !LIMITED_ELSEWHERE.test(name));
  expect(fields.length).toBeGreaterThan(50);
  const longest = 'é'.repeat(128);
  const unlimited = fields.filter(
    ({ service, path }) =>
      service === 'Approvals' || isShortened(path, longest) || !isShortened(path, `${longest}x`),
  );
  expect(unlimited.map(({ name }) => name)).toEqual([]);
});
