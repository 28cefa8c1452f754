/** Maps the console's addresses to its views. */

import type { View } from './view.ts';
import { overview } from './views/overview.ts';

export const ROUTES: ReadonlyMap<string, View> = new Map([['/', overview]]);
