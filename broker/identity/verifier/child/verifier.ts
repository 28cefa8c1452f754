/** Entry point of the verifier for JWTs. */

import { appraiseJwt } from './appraise-jwt.ts';
import { serve } from './serve.ts';

serve(appraiseJwt);
