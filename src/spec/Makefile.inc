noinst_LIBRARIES += libspec.a
libspec_a_SOURCES = \
	src/spec/address.c \
	src/spec/address.h \
	src/spec/attribute.c \
	src/spec/attribute.h \
	src/spec/author.c \
	src/spec/author.h \
	src/spec/check_spec.c \
	src/spec/check_spec.h \
	src/spec/check_tags.c \
	src/spec/label.c \
	src/spec/spec.c \
	src/spec/spec.h \
	src/spec/spec_text.c \
	src/spec/spec_text.h
