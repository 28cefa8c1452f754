/** Adds a row to the table of capabilities, which is empty whenever the previous release can do all that this one can. */

import { CAPABILITIES, CAPABILITY_NAMES } from '../../../broker/state/capabilities/table.ts';

/** The row applies in this thread until the result is disposed. By default every member needs it, and nothing uses it. */
export function addCapability(name: string, fields: object = {}): Disposable {
  const row = {
    neededBy: 'every member',
    inPolicy: 'never',
    rollback: 'stores nothing',
    ...fields,
  };
  CAPABILITIES[name] = row;
  CAPABILITY_NAMES.push(name);
  return {
    [Symbol.dispose]() {
      delete CAPABILITIES[name];
      CAPABILITY_NAMES.splice(CAPABILITY_NAMES.indexOf(name), 1);
    },
  };
}
