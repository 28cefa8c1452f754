/** Entry point of the verifier for signed in-toto statements. */

import { appraiseStatement } from '../../statement/verify/appraise-statement.ts';
import { serve } from './serve.ts';

serve(appraiseStatement);
