/* Computes distances between network coordinates, and updates a coordinate from a round-trip
 * sample. */
#include "coordinate/coordinate.h"

#define ERROR_MAX    1.5
#define ERROR_GAIN   0.25 /* the constant c_e of the Vivaldi paper */
#define MOVE_GAIN    0.25 /* the constant c_c of the Vivaldi paper */
#define HEIGHT_MIN_S 10e-6
#define TINY_S       1e-6
/* At this distance from the origin, gravity moves a coordinate by one second. */
#define GRAVITY_S  150.0
#define SANE_MAX_S 86400.0

const struct coordinate COORDINATE_ORIGIN = {.error = ERROR_MAX, .height = HEIGHT_MIN_S};

/* Computes a square root by Heron's method, approaching from above. The pure layers cannot use
 * libm. */
static double square_root(double x)
{
    uint64_t bits = 0;
    double root = 0;
    if (x <= 0) {
        return 0;
    }
    memcpy(&bits, &x, sizeof(bits));
    /* Halving the exponent gives a first guess within 7 %. */
    bits = (bits >> 1) + (UINT64_C(1023) << 51);
    memcpy(&root, &bits, sizeof(root));
    for (int i = 0; i < 4; i++) {
        root = (root + x / root) / 2;
    }
    return root;
}

static double euclidean_distance(const double *a, const double *b)
{
    double sum = 0;
    for (size_t i = 0; i < COORDINATE_DIMENSIONS; i++) {
        sum += (a[i] - b[i]) * (a[i] - b[i]);
    }
    return square_root(sum);
}

static double distance_with_heights(const struct coordinate *a, const struct coordinate *b)
{
    return euclidean_distance(a->at, b->at) + a->height + b->height;
}

double coordinate_distance_s(const struct coordinate *a, const struct coordinate *b)
{
    double raw = distance_with_heights(a, b);
    double adjusted = raw + a->adjustment + b->adjustment;
    return adjusted > 0 ? adjusted : raw;
}

static bool is_within_coordinate_range(double x)
{
    return x > -SANE_MAX_S && x < SANE_MAX_S;
}

bool coordinate_is_valid(const struct coordinate *c)
{
    bool is_sane = is_within_coordinate_range(c->error) &&
                   is_within_coordinate_range(c->adjustment) &&
                   is_within_coordinate_range(c->height);
    for (size_t i = 0; i < COORDINATE_DIMENSIONS; i++) {
        is_sane = is_sane && is_within_coordinate_range(c->at[i]);
    }
    return is_sane;
}

_Static_assert(sizeof(struct coordinate) == COORDINATE_BYTES, "IEEE 754, little-endian, as it is");

void coordinate_write(struct writer *w, const struct coordinate *c)
{
    write_raw(w, bytes_of(c, sizeof(*c)));
}

bool coordinate_read(struct reader *r, struct coordinate *ret_coordinate)
{
    const uint8_t *p = reader_take(r, sizeof(*ret_coordinate));
    if (p != NULL) {
        memcpy(ret_coordinate, p, sizeof(*ret_coordinate));
    }
    return p != NULL && coordinate_is_valid(ret_coordinate);
}

/* Moves `c` away from `from` by `force_s`. If both are at the same point, the direction is random
 * (Vivaldi, section 2.4). */
static void apply_spring_force(struct coordinate *c, const struct coordinate *from, double force_s,
                               struct rnd *rnd)
{
    struct coordinate anchor = *from;
    double apart = euclidean_distance(c->at, from->at);
    if (apart > TINY_S) {
        c->height += (c->height + from->height) * force_s / apart;
        c->height = c->height > HEIGHT_MIN_S ? c->height : HEIGHT_MIN_S;
    } else {
        for (size_t i = 0; i < COORDINATE_DIMENSIONS; i++) {
            anchor.at[i] = c->at[i] + (double)rnd_below(rnd, 1024) - 511.5;
        }
        apart = euclidean_distance(c->at, anchor.at);
    }
    for (size_t i = 0; i < COORDINATE_DIMENSIONS; i++) {
        c->at[i] += (c->at[i] - anchor.at[i]) / apart * force_s;
    }
}

/* Implements the algorithm in figure 3 of the Vivaldi paper. */
void coordinate_add_rtt_sample(struct coordinate_estimator *own, const struct coordinate *other,
                               double trip_s, struct rnd *rnd)
{
    struct coordinate *c = &own->now;
    trip_s = trip_s > TINY_S ? trip_s : TINY_S;
    double miss_s = trip_s - coordinate_distance_s(c, other);
    double errors = c->error + other->error;
    double weight = c->error / (errors > TINY_S ? errors : TINY_S);
    c->error += ERROR_GAIN * weight * ((miss_s < 0 ? -miss_s : miss_s) / trip_s - c->error);
    c->error = c->error < ERROR_MAX ? c->error : ERROR_MAX;
    apply_spring_force(c, other, MOVE_GAIN * weight * miss_s, rnd);

    own->residuals_s[own->samples++ % COORDINATE_WINDOW] = trip_s - distance_with_heights(c, other);
    c->adjustment = 0;
    for (size_t i = 0; i < COORDINATE_WINDOW; i++) {
        c->adjustment += own->residuals_s[i] / (2 * COORDINATE_WINDOW);
    }

    double out = coordinate_distance_s(c, &COORDINATE_ORIGIN) / GRAVITY_S;
    apply_spring_force(c, &COORDINATE_ORIGIN, -out * out, rnd);
    if (!coordinate_is_valid(c)) {
        *own = (struct coordinate_estimator){.now = COORDINATE_ORIGIN};
    }
}
