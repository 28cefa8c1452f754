/**
 * Converts the typed fields of a write's parameters to the encodings that journal records contain (see ../encodings/).
 *
 * Nothing converts them back. Each encoder returns an encoded value unchanged, and the method applies the same encoder
 * before it stores, so it accepts both forms. Listeners get the encoded form, and should read the table instead.
 */

import { encodeApproval } from '../encodings/approval-facts.ts';
import { encodeDestruction, encodeProgress } from '../encodings/destruction-items.ts';
import { encodeExtraUsages } from '../encodings/extra-usages.ts';
import { encodeRotation } from '../encodings/rotation-confirmation.ts';
import { encodeKeyVersion, encodeStateTime } from '../encodings/state-mark.ts';
import type { RowsClass } from '../sqlite/database.ts';
import { ApprovalRows } from '../tables/approval-rows.ts';
import { DestructionRows } from '../tables/destruction-rows.ts';
import { KeyRows } from '../tables/key-rows.ts';
import { PlanRows } from '../tables/plan-rows.ts';
import { type RotationRow, RotationRows } from '../tables/rotation-rows.ts';
import { SharedApprovalRows } from '../tables/shared-approval-rows.ts';
import { nameOfPort } from './ports.ts';

type Encoder<P = unknown> = (parameter: P) => unknown;

/** Lists a method's encoders by the position of their parameter. */
type Encoders<T> = {
  readonly [K in keyof T]?: T[K] extends (...parameters: infer P) => unknown
    ? { readonly [I in keyof P]?: Encoder<NonNullable<P[I]>> }
    : never;
};

function encodersOf<T extends object>(
  Rows: RowsClass<T>,
  methods: NoInfer<Encoders<T>>,
): (readonly [string, readonly Encoder[]])[] {
  const port = nameOfPort(Rows);
  return Object.entries(methods).map(([method, list]) => [`${port}.${method}`, list as readonly Encoder[]]);
}

function asIs(parameter: unknown): unknown {
  return parameter;
}

const ENCODERS = new Map([
  ...encodersOf(ApprovalRows, { insert: [encodeApproval] }),
  ...encodersOf(SharedApprovalRows, { publish: [encodeApproval] }),
  ...encodersOf(DestructionRows, {
    put: [encodeDestruction],
    add: [encodeDestruction],
    putDone: [asIs, asIs, encodeProgress],
  }),
  ...encodersOf(KeyRows, {
    insert: [(row) => encodeKeyVersion(encodeExtraUsages(row))],
    // The step's type also admits a whole rotation row.
    changeStates: [asIs, asIs, encodeStateTime, (step) => encodeRotation(step as RotationRow)],
    takeOff: [asIs, (versions) => versions.map(encodeKeyVersion)],
    putSettings: [asIs, encodeStateTime],
  }),
  ...encodersOf(PlanRows, {
    add: [asIs, (keys) => keys.map((key) => ({ ...key, rotation: encodeRotation(key.rotation) }))],
  }),
  ...encodersOf(RotationRows, {
    begin: [encodeRotation],
    change: [encodeRotation, encodeRotation],
    end: [asIs, encodeRotation],
  }),
]);

export function journalParameters(
  port: string,
  method: string,
  parameters: readonly unknown[],
): readonly unknown[] {
  const encoders = ENCODERS.get(`${port}.${method}`);
  if (encoders === undefined) return parameters;
  return parameters.map((parameter, position) => {
    const encode = encoders[position] ?? asIs;
    return parameter === undefined ? undefined : encode(parameter);
  });
}
