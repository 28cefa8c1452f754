/** Carries the authentic measurements of a refused attestation to its audit entry, where claim queries find them. */

import type { AppraisedEvidence, Attested } from '../../../policy/names/attested.ts';
import { isHardware } from '../../base/hardware-kinds.ts';
import { Failure } from '../../common/errors/failure.ts';

export class MeasuredFailure extends Failure {
  /** Undefined without hardware evidence. The digests are empty, because refused evidence is not retained. */
  readonly attested: Attested | undefined;

  constructor(evidence: readonly AppraisedEvidence[], ...failure: ConstructorParameters<typeof Failure>) {
    super(...failure);
    const measured = evidence.filter(({ kind }) => isHardware(kind)).map((one) => ({ ...one, digest: '' }));
    this.attested = measured.length === 0 ? undefined : { evidence: measured };
  }
}
