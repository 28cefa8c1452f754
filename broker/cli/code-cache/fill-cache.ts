/** The program with which the .deb and the .rpm fill a build's code cache at installation. */

import { CachedBundle, ROOT } from './cached-bundle.ts';

new CachedBundle(ROOT).compileAll();
