noinst_LIBRARIES += libcontainer.a
libcontainer_a_SOURCES = \
	src/agent/container/api.c \
	src/agent/container/api.h \
	src/agent/container/endpoint.c \
	src/agent/container/endpoint.h \
	src/agent/container/labels.c \
	src/agent/container/labels.h \
	src/agent/container/lifecycle.c \
	src/agent/container/lifecycle.h \
	src/agent/container/objects.c \
	src/agent/container/objects.h \
	src/agent/container/registrator.c \
	src/agent/container/registrator.h \
	src/agent/container/translate.c \
	src/agent/container/translate.h

noinst_LIBRARIES += libcontainer_io.a
libcontainer_io_a_SOURCES = \
	src/agent/container/io/container.c \
	src/agent/container/io/container.h \
	src/agent/container/io/containers.c \
	src/agent/container/io/containers.h \
	src/agent/container/io/engine.c \
	src/agent/container/io/engine.h \
	src/agent/container/io/inspection.c \
	src/agent/container/io/inspection.h \
	src/agent/container/io/known_images.c \
	src/agent/container/io/known_images.h \
	src/agent/container/io/network_watch.c \
	src/agent/container/io/network_watch.h \
	src/agent/container/io/port_probe.c \
	src/agent/container/io/port_probe.h \
	src/agent/container/io/request.c \
	src/agent/container/io/request.h
