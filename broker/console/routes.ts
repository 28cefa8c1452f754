/** Maps the console's addresses to its views. */

import { access } from './views/access.ts';
import { alarms } from './views/alarms.ts';
import { entry } from './views/entry.ts';
import { find } from './views/find.ts';
import { finding, findings } from './views/findings.ts';
import { impact } from './views/impact.ts';
import { key } from './views/key.ts';
import { overview } from './views/overview.ts';
import { search } from './views/search.ts';
import type { View } from './views/view.ts';
import { workload } from './views/workload.ts';

export const ROUTES: ReadonlyMap<string, View> = new Map([
  ['/', overview],
  ['/alarms', alarms],
  ['/workload', workload],
  ['/key', key],
  ['/access', access],
  ['/findings', findings],
  ['/finding', finding],
  ['/impact', impact],
  ['/search', search],
  ['/find', find],
  ['/entry', entry],
]);
