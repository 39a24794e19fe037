/* Resolves elections in which several nodes campaign at once, without an election timeout.
 *
 * The paper relies on random timeouts alone (section 5.2), so a failed attempt costs a whole
 * timeout. Here all nodes rank their rivals in the same way (`outranks`), and four rules apply:
 *   1. A pre-candidate that grants a pre-vote to a higher-ranked rival withdraws. This prevents
 *      most split votes.
 *   2. A pre-candidate repeats its request to a lower-ranked rival that has rejected it. The
 *      rival's own request shows that it no longer follows a leader.
 *   3. A candidate that has a rival in its term, and has responses from a quorum but has not won,
 *      starts a new pre-vote after one heartbeat interval. Rule 1 then selects one of the rivals.
 *   4. A follower that rejects a candidate gives it half an election timeout to win. Otherwise the
 *      follower could start the next term just as the candidate wins, and depose it.
 *
 * Safety: no rule changes how a vote is granted or counted. To other nodes, the rules look like a
 * lost message, a duplicated message, and an early or late timeout.
 *
 * Liveness: rank is never a reason to reject a request, so a high-ranked node that cannot win
 * blocks nobody. Rule 3 counts from the responses, so it adapts to the network delay. It requires a
 * rival, because a fast voter that rejects every request would otherwise keep ending candidacies
 * that a slow voter is about to decide. Rule 4 is shorter than a failed candidacy, so a candidate
 * that keeps failing cannot hold the follower back. */
#include "raft/raft_split_vote.h"

#include "raft/raft_priv.h"

void raft_rivals_disable(struct raft_host *host)
{
    host->timeouts_only = true;
}

/* Differs by group and term, so that one node does not win the ties of all groups. */
static uint64_t tie_break_rank(const struct raft_group *g, raft_node_id node)
{
    return hash_u64(hash_u64(g->id ^ hash_u64(g->term)) ^ node);
}

/* True if the sender of `request` ranks above this node: its log is more up to date, or the logs
 * are equal and it wins the tie-break. */
static bool candidate_outranks_self(const struct raft_group *g, const struct raft_msg *request)
{
    raft_term last_term = raft_log_last_term(&g->log);
    if (request->log_term != last_term) {
        return request->log_term > last_term;
    }
    if (request->index != g->log.last) {
        return request->index > g->log.last;
    }
    return tie_break_rank(g, request->from) > tie_break_rank(g, g->host->cfg.self);
}

void raft_rival_prevote(struct raft_group *g, clk_ns now, const struct raft_msg *request,
                        bool granted)
{
    struct raft_progress *p = raft_peer_find(g, request->from);
    if (g->host->timeouts_only || g->role != RAFT_PRECANDIDATE || request->term != g->term + 1 ||
        p == NULL) {
        return;
    }
    if (candidate_outranks_self(g, request)) {
        if (granted) {
            raft_become_follower(g, now, g->term, 0);
        }
    } else if (p->rejected) {
        p->rejected = false;
        p->ask = true;
    }
}

void raft_rival_vote(struct raft_group *g, clk_ns now, const struct raft_msg *request)
{
    if (g->host->timeouts_only || request->term != g->term) {
        return;
    }
    if (g->role == RAFT_CANDIDATE) {
        g->contested = true;
        raft_retry_split_vote(g, now);
    } else if (g->role == RAFT_FOLLOWER && g->leader == 0) {
        clk_ns decided_at = now + g->host->cfg.election_min / 2;
        g->election_at = decided_at > g->election_at ? decided_at : g->election_at;
    }
}

static uint64_t voter_has_responded(const struct raft_progress *p)
{
    return p->counts && (p->granted || p->rejected) ? 1 : 0;
}

void raft_retry_split_vote(struct raft_group *g, clk_ns now)
{
    if (g->role != RAFT_CANDIDATE || !g->contested ||
        raft_quorum_reached(g, 1, voter_has_responded) == 0) {
        return;
    }
    clk_ns retry_at = now + g->host->cfg.heartbeat;
    g->election_at = retry_at < g->election_at ? retry_at : g->election_at;
}
