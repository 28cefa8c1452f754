/** Lists the values that apply where a policy gives none, so that a diff can show what a new value replaces. */

import { DEFAULT_DURATIONS, DEFAULT_LIMIT_UNIT, DEFAULT_QUORUM_USES } from '../schema/defaults.ts';
import { tenant } from '../schema/tenant-schema.ts';

const TENANT_LIMITS = Object.entries(tenant.shape.limits.parse(undefined));

/** By a value's path within its item. A mapping stands for a section whose members have defaults. */
const DEFAULTS: ReadonlyMap<string, unknown> = new Map([
  ...Object.entries({
    destroyAfter: DEFAULT_DURATIONS.destroyAfter,
    decryptionEpoch: 1,
    'publish.maxAge': DEFAULT_DURATIONS.publishMaxAge,
    'rotation.waitLimit': DEFAULT_DURATIONS.waitLimit,
    'rotation.lookback': DEFAULT_DURATIONS.lookback,
    'rotation.afterLimit': 'stop',
    'crl.validity': DEFAULT_DURATIONS.crlValidity,
    possession: 'csr',
    clock: {},
    'clock.maxDoubt': DEFAULT_DURATIONS.maxDoubt,
    'quorum.uses': DEFAULT_QUORUM_USES,
    'quorum.covers': 'act',
    'quorum.presence': 'required',
    'limits[].unit': DEFAULT_LIMIT_UNIT,
    unit: DEFAULT_LIMIT_UNIT,
  }),
  ...TENANT_LIMITS.map(([name, preset]) => [`limits.${name}`, preset] as const),
]);

export function defaultAt(path: string): unknown {
  return DEFAULTS.get(path.replaceAll(/\[\d+\]/g, '[]'));
}
