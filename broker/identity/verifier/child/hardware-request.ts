/** Decodes a `HardwareRequest` and finds the source that it names. */

import { Failure } from '../../../common/errors/failure.ts';
import type { HardwareEvidence } from '../../hardware/source.ts';
import type { HardwareRequest } from '../protocol.ts';

export function readRequest<Source extends { readonly name: string }>(
  { source: name, content, binding, now }: HardwareRequest,
  sources: readonly Source[],
): [HardwareEvidence, Source] {
  const source = sources.find((one) => one.name === name);
  if (source === undefined) throw new Failure('EVIDENCE_UNTRUSTED', `${name} is no longer trusted`);
  return [
    { content: Buffer.from(content, 'base64'), binding: Buffer.from(binding ?? '', 'hex'), now },
    source,
  ];
}
