/* The smaller and the larger of two numbers, as in <sys/param.h>, which pure files may not include.
 * The chosen argument is evaluated twice, so do not pass a call or an expression with side effects. */
#ifndef BASE_MINMAX_H
#define BASE_MINMAX_H

#ifndef MIN /* The headers of some libraries include <sys/param.h>. */
#define MIN(a, b) ((a) < (b) ? (a) : (b))
#define MAX(a, b) ((a) > (b) ? (a) : (b))
#endif

#endif
