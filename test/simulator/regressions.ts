/** Scenarios that must pass. Each name completes "shows that". */

/** Each of these once failed. */
export const REGRESSIONS: Readonly<Record<string, string>> = {
  'a retry gets no further JWT from a rate limit after its response was evicted':
    '1 shorten-memory spend-metered:0:16 reuse-ids',
  'a retry gets no further SSH certificate from a rate limit after a restart':
    '1 spend-metered:0:0 restart reuse-ids',
  'a retry gets no further certificate from a lifetime budget after its record has expired':
    '1 spend-metered:0:32 outwait-memory reuse-ids find-released',
  "a retry gets no further JWT from a user's daily budget in a cluster that has dropped its record":
    '2 shorten-memory spend-metered:0:24 outwait-memory reuse-ids reuse-ids:1 minutes-pass:0:1 reuse-ids',
  'a retry gets no further JWT from a leased limit at the member that paid for it':
    '2 shorten-memory spend-leased reuse-ids reuse-ids:1',
  'a retry at another member gets the stored certificate that was approved':
    '2 spend-approved:0:4 reuse-ids:1',
  'refusals under an uncertain clock burn no budget':
    '1 wrong-clock:0:2 insist-on-approved ask-budgets repair spend-approved',
  'a certificate that is issued during a database outage has its audit entry':
    '2 partition:0:6 issue-with-id:0:1 repair find-released',
  'the remedy closes a finding whose id another member also has':
    '2 get-approval:1:87 days-pass:1:84 downtime:0:94 spend-again:0:41 wrong-date:2:88 repair:2:85 restrict-everything:2:98 use-everywhere:2:79 prune:0:72 replace-version:1:41 repair',
  "a member's wrong clock may leave a gap in the search for reads, even once it is corrected":
    '2 use-everywhere:1:14 wrong-clock:0:69 replace-version:0:31 try-restricted:0:53 ask-outstanding:1:59 repair ask-outstanding',
  'a request that is too late for a vote can be rejected, which ends its alarm':
    '1 approve-firmware:2:48 replace-version:1:99 clean-up:1:80 wrong-date:1:83 minutes-pass:1:69 spend-again:0:62 repair:0:98 spend-again:0:14 await-destruction:2:89 repair:0:0',
  'a remedy that needs approvals works once the cooldown after a rejection has passed':
    '1 replace-version:1:83 clean-up:1:37 repair:2:41 govern:1:18 misuse-approval:1:7 repair:0:0',
  'a retry gets its cached signature after the time window has closed': '1 await-window:2:64 reuse-ids:1:30',
  'the gap that a wrong clock leaves in the search for reads ends 30 days after the dates have caught up':
    '1 encrypt replace-version:0:9 wrong-clock:0:9 repair months-pass ask-outstanding months-pass ask-outstanding',
  'a restored member that is cut off shows a cancelled destruction, and drops it once it has the database':
    '2 replace-version:2:0 clean-up:2:97 backup:2:40 relax-everything:2:39 partition:1:24 restore-state:1:23 try-restricted:1:91 repair days-pass try-restricted',
  'the remedy gives up the records of an absent member that runs again without them':
    '3 backup:2:50 zone-fails:2:50 lose-absent:1:32 repair:1:34',
  'a rotation may wait for a confirmation, and the remedy ends that wait': '1 rotate:0:58 status repair',
  'requests that reach no HSM hold their budget only until they fail':
    '1 unreachable-hsm:2:90 spend-everything:1:29 hsm-drops-out:1:80 spend-again:1:64 repair spend-again:1:64',
  'a host that retries an unanswered renewal after the grace period raises no alert':
    '1 renew renew:0:1 hours-pass:0:1 restart renew hours-pass:0:2 renew repair',
  'a cluster deletes the object that an HSM outage left during a key creation':
    '2 hsm-drops-out:2:29 repair:2:18',
  'a key that was lost for months returns without an operator':
    '1 member-loses-key:1:57 prune:1:22 hours-pass:1:36 repair:0:0',
  'a readmission names the approvals that its rotations need':
    '1 govern:1:49 release:2:62 hours-pass:0:90 replace-hsm:0:72 repair:2:25',
  'a line expires with the certificate of a late retry':
    '1 renew:2:92 renew:2:57 downtime:2:54 renew:2:25 stop-renewing:0:57',
  'a start with a fast clock does not end a waiting period':
    '1 approve-firmware:0:2 wrong-clock:0:9 sign-firmware',
  'the advice after a second restore enables encryption again':
    '1 backup restore repair backup restore repair',
  'the advice after a restore resumes the rotation that blocks encryption':
    '1 rotate:0:22 backup restore repair',
  'accepting a corrected clock ends the alarm about a step in the future':
    '1 rotate:0:86 wrong-date:0:9 hours-pass:0:20 repair',
  'a rotation that a restore holds can be started': '1 backup months-pass:0:4 restore repair',
  'the warning about a rotation that a restore holds names the restore':
    '1 backup months-pass:0:4 restore repair steer-rotation:2:53 status',
  'a version that was destroyed after the backup can be destroyed again':
    '1 rotate:0:7 backup destroy:0:4 days-pass:0:0 restore repair',
  'no member advises deleting a leftover object that was just adopted':
    '3 crash:1:63 crash:2:1 crash:2:44 repair:0:34 crash:2:54 repair:0:0',
  'a refused raise of the minimum says that one member enforces it':
    '2 encrypt rotate:0:7 hours-pass destroy:0:4 partition:1:6 hours-pass:0:0 set-minimum:1 repair',
  'a paused plan says how to resume it': '1 start-plan:0:2 steer-plan:0:6 repair',
  'a key that one member used is not unused at another': '2 encrypt:1:0 ask-unused stop:1:0 ask-unused',
  'a stopped renewal stays red on every member until it is dismissed': '2 renew stop-renewing:1:2 repair',
  'the warning about a replayed state can be ended': '1 backup freeze restore-state repair',
  'a destruction that waits for a lost log can be cancelled':
    '2 rotate:0:7 hours-pass destroy:0:4 remove-member:1:2 days-pass:0:0 repair',
  'an empty replacement HSM leaves no warning without advice': '2 replace-hsm:0:1 repair',
  'a member that cannot verify the snapshot says how to replace it':
    '2 snapshot:1 add-member stop:1 remove-member hours-pass hours-pass repair add-member hours-pass revert repair',
  'repeated denials are counted at once': '1 sign-as-other:0:2 ask-denials ask-report',
  "a broker that leaves remembers the other members' ciphertexts":
    '2 encrypt:1 leave ask-outstanding repair ask-outstanding',
  'a restore stops a destruction': '1 backup encrypt restore repair destroy:0:4 days-pass',
  'a restore stops the destruction of a version that was adopted after it':
    '1 backup rotate:0:7 hours-pass encrypt restore repair destroy days-pass days-pass repair',
  'a version that is still read is not destroyed':
    '1 encrypt:1:16 copy:0:53 rotate:2:52 hours-pass:1:31 rewrap:1:33 destroy:1:55 read:0:68 days-pass:1:16 repair',
  'a reverted member rejoins with a gap':
    '2 snapshot:1 encrypt:1 revert ask-outstanding repair ask-outstanding',
  'a reverted member that is cut off does not vouch for its freezes':
    '2 snapshot:1 freeze partition:1:6 revert ask-freezes',
  'a policy file that outlives a reverted state can be replaced':
    '2 snapshot:1 change-policy revert change-policy repair',
  'a destruction that a restore stops says so at once':
    '1 rotate:0:7 destroy:0:4 backup days-pass:0:0 restore repair',
  'a majority outvotes a wrong clock': '3 wrong-clock:2:9 repair',
  'no member takes votes on a request that a corrected clock had dated in the future':
    '3 stop:1 wrong-clock:0:46 release:2:99 repair approve:1:58 release:2:41',
  'old downtime delays no budget': '1 downtime days-pass spend-daily:0:9 restart hours-pass:0:1 spend-daily',
  'a drain that ended after leaving a cluster stays ended in the next one':
    '2 hours-pass drain leave repair undrain repair add-member:0:31 status',
  'a rotation and its rollback fail neither a pinned signer nor a local verifier':
    '3 sign-jwt sign-through-rotation:2 sign-jwt verify-locally:1 steer-rotation:0:1 verify-locally repair',
  'a rollback never selects a version below the minimum':
    '1 rotate:0:34 suspend:0:85 set-minimum:0:58 resume:0:80 steer-rotation encrypt',
  'a rollback never selects a version that a restore limited to decryption':
    '1 backup restore repair steer-rotation encrypt',
  'suspending the only version at or above the minimum stops encryption':
    '1 rotate:0:34 suspend:0:85 set-minimum:0:58 resume:0:80 suspend:0:40 encrypt',
  'a rotation that failed on a replaced HSM leaves no warning': '1 hsm-drops-out:0:20 replace-hsm repair',
  'the advice restores a replica that was lost while its version awaited destruction':
    '1 rotate:0:7 destroy:0:4 replace-hsm:0:1 repair resume status repair',
  'the advice restores the replicas that a retired clone stood in for':
    '1 clone-hsm replace-hsm:0:1 repair retire-hsm status repair',
  'a reverted member that needs a snapshot during a database recovery says how to go on':
    '2 snapshot:1 freeze hours-pass restart hours-pass stop:1 restore-database:0:1 revert repair',
  'reverted members say how to go on, although they do not know the member that waits for them':
    '2 snapshot snapshot:1 add-member freeze hours-pass restart hours-pass revert revert restore-database:0:1 repair',
  "a clone's copy of a dismissed object can be dismissed too": '1 dismiss clone-hsm:0:2 hours-pass status',
  "a cluster's only member recovers from a revert during a database outage":
    '2 remove-member:1 repair snapshot partition freeze revert repair ask-freezes',
  'the advice restarts a rotation that a restored state brought back':
    '1 months-pass:1:3 prune:1:9 backup:0:74 months-pass:0:55 hours-pass months-pass:1:22 months-pass:1:95 prune:2:86 restore-state repair',
  'the advice restarts a restored rotation whose next version is compromised':
    '1 rotate:0:22 backup activate:1:14 compromise restore-state hours-pass:2:94 repair',
  'the advice restarts a rotation whose active version was compromised during a partition':
    '2 sign-through-rotation:2:92 partition:1 compromise:1:26 repair hours-pass repair',
  "a member without the database does not vouch for a pool's unclaimed keys":
    '3 partition:1:29 claim-key ask-pool',
  "the advice binds a clone's replica that a restore forgot":
    '1 clone-hsm rotate:0:39 hours-pass:0:1 retire-hsm backup clone-hsm restore rotate:0:39 repair',
  'a backup restores although its state is older than the rotation of the log key':
    '1 backup rotate-log-key hours-pass:0:1 prune restore-state backup restore repair',
  'a corrected clock no longer postpones a rotation': '1 months-pass:0:80 wrong-clock:0:28 restart repair',
  'an entry that is dated two days ahead raises no retention alarm on a quiet broker':
    '1 months-pass:0:80 days-pass:0:5 days-pass:0:5 wrong-clock:0:28 repair restart restart restart restart restart restart restart status',
  'a copy that was read after the rewrap keeps its version':
    '1 encrypt:1:16 copy:0:53 rotate:2:52 hours-pass:1:31 rewrap:1:33 read-old destroy:1:55 days-pass:1:16',
  'a freeze that was never sent contains nothing':
    '2 steal partition:0:6 respond ask-impact ask-incident reconnect ask-impact',
  'a mistyped freeze changes no verdict': '1 steal respond:0:3 ask-incident',
  'a cluster dismisses an unknown version within the default timeout': '2 dismiss',
  'going on without an unrecorded absence keeps the rate limits':
    '2 zone-fails:0:9 lose-absent repair spend-hourly:1:3',
  'a member that starts without the database tells a claimant to retry':
    '2 fill-pool partition restart claim-key',
  'a key version that only a lost member knew is reported':
    '3 minutes-pass zone-fails:0:219 outgrow-absent lose-absent repair',
  'a restored state starts with a governed policy that is newer than its backup':
    '1 backup govern:0:1 restore-state repair',
  'a policy file that outlives a reverted governed state can be reverted':
    '1 govern:0:1 snapshot change-policy revert repair',
  'VACUUM FULL stops no majority': '3 stop:2 vacuum hours-pass:0:2 repair',
  "a signing version is not destroyed while a removed member's log is awaited":
    '2 sign-jwt:1:0 remove-member:1:36 replace-version:0:9 clean-up',
};

/** These reach RPCs and actions that the fixed seeds may miss. */
export const RARE_PATHS: Readonly<Record<string, string>> = {
  'no rewrap keeps a stolen data key, also with a restored state':
    '1 report-theft:0:2 backup report-theft report-theft:0:1 restore-state repair rewrap recover-from-theft read',
  'a rotation can be paused': '1 rotate:0:22 steer-rotation:0:3 status repair',
  'no member rewraps a stolen data key':
    '2 report-theft report-theft:1:1 restart rewrap-anywhere recover-from-theft:1 repair',
  'neither an overlapping rule, a dry run nor an alternative lifts the terms of another rule':
    '1 offer-overlap offer-overlap:0:1 try-dry-run try-dry-run:0:1 declare-alternative:0:1 spend-again repair',
  'a cluster refuses an overlapping rule, and its dry run lifts no limit':
    '2 offer-overlap:1 try-dry-run:1 declare-alternative spend-again:1 repair',
  'budgets, rate limits and guards keep their counts through renames and a restart':
    '1 spend-everything spend-again rename-rules spend-again name-limits restart spend-again ask-budgets repair',
  'a cluster keeps its counts through renames and a failover':
    '2 spend-everything spend-again name-limits:1 spend-again rename-rules failover repair spend-again:1 ask-budgets',
  'a restored state keeps the counts of renamed rules':
    '1 backup spend-everything spend-again rename-rules restore-state repair spend-again',
  'a key signs no raw bytes after its typed rule is deleted, also with a restored state':
    '1 backup delete-typed-rule sign-raw-bytes restart sign-raw-bytes restore-state repair sign-raw-bytes',
  'no member signs raw bytes with a key that another has used for typed signing':
    '2 delete-typed-rule:1 sign-raw-bytes add-member sign-raw-bytes',
  'each operation keeps to a budget, however its requests are retried':
    '2 shorten-memory retry-each-operation:0:0',
  'each operation keeps to a rate limit, however its requests are retried':
    '1 shorten-memory retry-each-operation:0:3',
  'a retry gets nothing outside its time window, and no second signature from an approved list':
    '1 spend-metered:0:51 sign-list restart reuse-ids hours-pass:0:1 reuse-any-id',
  'a retry of a certificate that a wrong clock has dated needs a new ID':
    '1 wrong-clock:1:92 issue-with-id:1:39 repair reuse-ids',
  'a renewal and a certificate that an accident interrupted can be retried at any member':
    '2 renew retry-renewal retry-renewal:1:1 repair retry-through-fault:0:22 repair reuse-ids:1 ask-budgets',
  'a copied credential neither signs, replays nor renews in another network, and its owner goes on':
    '2 copy-elsewhere renew renew-elsewhere:1 renew restart copy-elsewhere:1:1 repair',
  'a workload withdraws its own request': '1 release withdraw:0:1',
  'quarterly and yearly budgets last through a restart and a failover':
    '2 spend-quarterly spend-yearly restart failover repair spend-quarterly:1 spend-yearly:1 months-pass:0:4 spend-quarterly spend-yearly',
  'an emergency rule overrides a change freeze, but no operator':
    '2 break-glass sign-as-other freeze-on-call break-glass:1 unfreeze break-glass ask-denials ask-report',
  'a cluster goes on without a member that was lost during a failover':
    '3 spend-lifetime:2 remove-member:2:2 add-member repair add-member partition:2:6 failover remove-member:2:2 repair rewrite-journal',
  'members share a declared PIN change, and the remedy of an old PIN ends its alarm':
    '2 declare-pin-change:0:0 declare-pin-change:1:1 restart repair declare-pin-change:0:2 status',
  'a replacement HSM can be accepted, and a quarantined one unblocked':
    '1 hold-logins faulty-hsm repair replace-hsm accept-hsm repair',
  'every member reports refused snapshots and a subscriber in the quorum, and recovers by itself':
    '2 refuse-snapshots spend-daily subscribe:1 spend-daily status',
  'a cluster clones an HSM and retires it without an alarm':
    '2 encrypt clone-hsm repair rotate:0:7 encrypt:1 retire-hsm:1 restart repair',
  'a line that needed three retries is dated by its first attempt':
    '1 renew:2:92 renew:2:57 hours-pass:0:1 renew:2:57 hours-pass:0:1 renew:2:57 hours-pass:0:1 renew:2:25 stop-renewing:0:57',
  'a line of renewals crosses members, a rotation and a failover, and any member notices its copy':
    '3 renew renew:1:4 rotate-renewal-ca renew:2 failover repair renew-copy:1 renew',
  'renewal goes on after a restore has lost a rotation of its CA':
    '1 renew backup rotate-renewal-ca repair renew restore repair renew',
  'the advice after a restore brings back the renewal CA that the backup lacks':
    '1 backup:2:76 renew:1:50 restore-state:1:11 retry-renewal:2:66 repair renew',
  'a restore holds the keys that were replaced since the backup, and the repair ends every alarm':
    '1 backup:1:92 change-policy:2:18 restrict-everything:2:25 restore-state:2:51 repair:2:92 status:2:92',
  'a restored state still notices a copied certificate':
    '1 renew backup renew restore-state repair renew-copy repair',
  "a member names a peer's crash as a possible cause of an unknown version":
    '2 crash:0:40 crash:1:44 hours-pass status repair',
  'an unknown version can be dismissed, and a next version confirmed':
    '1 dismiss rotate:0:11 hours-pass fetch-keys',
  'a retry gets no cached signature of a compromised version': '1 spend-daily:0:28 compromise:0:60 retry',
  'a crash during a second freeze does not look like a reverted state':
    '3 freeze:1:96 repair crash:0:13 status',
  'two foreign objects with one number can be dismissed again after a restore':
    '1 backup dismiss dismiss restore-state repair hours-pass:0:73 repair',
  'a use verifies although a revert has lost the request for its approval':
    '2 snapshot sign-firmware hours-pass revert repair approve-firmware await-firmware read-trail',
  'approvals work after the state is restored':
    '1 release approve:0:1 backup release restore-state repair release withdraw',
  'a waiting period lasts through a restart and a failover, and a veto ends it':
    '2 approve-firmware restart failover repair await-firmware:1 approve-firmware:1 veto-firmware await-firmware',
  'a trail with approvals, denials, a faulty HSM and a crash verifies at each member':
    '2 release approve:0:1 faulty-hsm release:1 release crash read-trail repair hours-pass read-trail:0:1',
  "a version goes through its states by hand, and another tool's key is imported":
    '1 prepare activate deactivate import request-certificate retire rotate-log-key reload reindex sign find-signature verify-log reconcile expect-findings',
  'a staged policy can be aborted, and a stopped member started':
    '2 stage-policy:0:2 stop:1 ask-accidents start vacuum drain undrain issue-certificate revoke flood unreachable-hsm',
  'a retry is free, and a rejection or a frozen approver ends an approval':
    '1 spend-daily:0:2 retry retry-success release reject minutes-pass release-other freeze-approver unfreeze approve-slowly hours-pass:0:3 sign-firmware',
  'a voter can reject an approved request and a grant in use, and a repeat at another member shows it':
    '2 get-approval:0:1 release approve:0:1 reject:1 restart hours-pass:0:3 release approve:0:4 get-approval:0:1',
  'changes need approvals, and a tenant stays within its keys':
    '1 sign-as-tenant govern:0:2 misuse-approval:0:5 minutes-pass repeat-change edit-policy-file change-tenant freeze-tenant-key leave-tenant',
  'a person is removed from a single broker, and again under governance':
    '1 remove-person ask-freezes govern:0:1 remove-person restart ask-freezes ask-policy repair',
  'a person is removed from a cluster while a member is down':
    '3 stop:2 remove-person start change-policy remove-person ask-freezes ask-policy repair',
  'an operator accepts the reads of an old MAC, and ends an incident':
    '1 mac replace-version read-old accept-reads await-destruction await-rotation steal respond end-incident ask-impact forge busy-hsm',
  'a member that lacks a key sends its callers to another, and no member does so while both HSMs are down':
    '3 encrypt mac member-loses-key:1 spend-daily:1 member-loses-key:2:1 use-everywhere repair both-hsms-down ask-accidents repair',
  'simultaneous requests for a lost key release the budgets that they held':
    '1 spend-everything:1:77 member-loses-key:0:36 spend-again:1:59 repair spend-again',
  'the remedy restores a key whose last active version was deactivated after an adoption':
    '2 zone-fails:0:65 restore:2:60 repair:2:81 deactivate:2:24 status:0:38 repair',
  'a deactivated version is suspended, and resumes as deactivated after a restart':
    '2 sign-jwt mac replace-version:0:9 suspend suspend:0:3 suspend:0:7 backup resume restart read repair',
  'a plan can be cancelled, and ciphertexts abandoned':
    '1 encrypt rotate:0:7 destroy:0:4 abandon start-plan:0:2 steer-plan:0:0 prune repair',
  'an ML-DSA key gets a certificate before and after a restart':
    '1 certify-ml-dsa-key restart certify-ml-dsa-key:0:1 read-trail',
  'a time window opens and closes between two steps of a sequence':
    '1 spend-sequence await-window spend-sequence ask-budgets',
  "a delegating workload's trail has its evidence": '1 spend-metered:1:89 read-trail:1:83',
  'a delegating workload cannot claim a key, also by retrying':
    '1 spend-metered:2:77 reuse-ids reuse-any-id ask-budgets',
  'a quorum yields to all votes and to root, and a removal, a freeze and a later change hold':
    '2 override-quorum weaken-alone weaken-with-votes change-harmlessly activate-outdated freeze-administrator reuse-name',
};
