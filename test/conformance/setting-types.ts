/** Checks, under `tsc` only, that an incomplete setting does not compile. */

import { z } from 'zod';
import { ANY } from '../../broker/common/config/security-rules.ts';
import { group, LIVE, setting } from '../../broker/common/config/setting.ts';
import { configSchema } from '../../broker/server/config/schema.ts';

const complete = { description: 'A number.', reload: LIVE, security: ANY };
const size = setting(z.int(), complete);
const section = group({ size });
const plain = z.strictObject({ size, other: z.int() });

group({ size, section, defaults: section.prefault({ size: 1 }) });
group({ optional: setting(section.optional(), complete), list: setting(z.array(section), complete) });
setting(plain, { ...complete, isOneValue: true });
// The real schema obeys the same rules.
group({ configSchema });

// @ts-expect-error no description
setting(z.int(), { reload: LIVE, security: ANY });
// @ts-expect-error no reload behaviour
setting(z.int(), { description: 'A number.', security: ANY });
// @ts-expect-error no meaning for security
setting(z.int(), { description: 'A number.', reload: LIVE });
// @ts-expect-error a restart without a reason
setting(z.int(), { ...complete, reload: { kind: 'restart' } });
// @ts-expect-error neither a direction nor a reason to ignore it
setting(z.int(), { ...complete, security: {} });
// @ts-expect-error an undeclared key
group({ size, other: z.int().describe('A number.') });
// @ts-expect-error a wrapper that hides the declaration
group({ size: size.optional() });
// @ts-expect-error a default that hides the declaration
group({ size: size.prefault(1) });
// @ts-expect-error an undeclared optional group
group({ section: section.optional() });
// @ts-expect-error an undeclared list of groups
group({ list: z.array(section) });
// @ts-expect-error an undeclared key in a group that is always present
group({ plain });
// @ts-expect-error an undeclared key that is added to a group
group({ section: section.extend({ other: z.int() }) });
// @ts-expect-error an undeclared key in an optional group
setting(plain.optional(), complete);
// @ts-expect-error an undeclared key in a list's item
setting(z.array(plain).default([]), complete);
