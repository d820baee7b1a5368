/* Captures what the code under test prints on stdout and stderr. Make no assertion in between, because its message
 * would be captured too. */
#ifndef TESTS_LIB_C_CAPTURE_H
#define TESTS_LIB_C_CAPTURE_H

void capture_begin(void);
/* Returns the text since capture_begin, which is valid until the next call. */
const char *capture_end(void);

#endif
